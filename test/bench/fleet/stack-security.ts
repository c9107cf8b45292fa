// TLS, logins and access rules for Mosquitto and Apache Kafka, equivalent to those of `polylog init --fleet`.
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import kafkajs from 'kafkajs';
import { createCertificates } from '../../helpers/certificates.ts';
import { run } from '../../helpers/child.ts';
import { addressOf, freePort } from '../../helpers/ports.ts';
import { BROADCAST_TOPIC, deviceNames } from './device.ts';
import { deviceTls } from './device-sockets.ts';

const MOSQUITTO_RULES = `pattern write readings/%u/#
pattern write status/%u/#
pattern read commands/%u/#
pattern read ${BROADCAST_TOPIC}
user connector
topic read readings/#
topic read status/#
topic write commands/#
`;
const KAFKA_RULES = {
  backend: { READ: ['readings', 'status'], WRITE: ['commands'] },
  connector: { READ: ['commands'], WRITE: ['readings', 'status'] },
};

export async function createStackSecurity(directory: string, devices: number) {
  const { ca, caFile, server } = await createCertificates(directory);
  const services = Object.keys(KAFKA_RULES);
  const passwords = new Map(
    [...services, ...deviceNames(devices)].map((name) => [name, randomBytes(16).toString('hex')]),
  );
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const passwordFile = write('passwords', [...passwords].map((login) => `${login.join(':')}\n`).join(''));
  await run('mosquitto_passwd', ['-U', passwordFile]);

  // The plaintext listener serves only the broker itself and the creation of topics and rules.
  const [port, controllerPort, kafkaPort] = [await freePort(), await freePort(), await freePort()];
  const listeners = `PLAINTEXT://${addressOf(port)},SASL_SSL://${addressOf(kafkaPort)}`;
  return {
    kafkaPort,
    kafkaSettings: {
      listeners: `${listeners},CONTROLLER://${addressOf(controllerPort)}`,
      'advertised.listeners': listeners,
      'listener.security.protocol.map': 'CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL',
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.location': write('keystore.pem', `${server.key}\n${server.cert}`),
      'sasl.enabled.mechanisms': 'SCRAM-SHA-256',
      'listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config':
        'org.apache.kafka.common.security.scram.ScramLoginModule required;',
      'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
      'super.users': 'User:ANONYMOUS',
    },
    kafkaLayout: {
      port,
      controllerPort,
      formatArguments: services.flatMap((name) => [
        '--add-scram',
        `SCRAM-SHA-256=[name=${name},password=${passwords.get(name)}]`,
      ]),
    },
    createKafkaRules: () => createKafkaRules(port),
    mosquittoSettings: [
      `certfile ${server.files.cert}`,
      `keyfile ${server.files.key}`,
      `password_file ${passwordFile}`,
      `acl_file ${write('rules', MOSQUITTO_RULES)}`,
      'use_username_as_clientid true',
    ],
    connectorArguments: [caFile, passwords.get('connector')!],
    backendLogin: { ca, password: passwords.get('backend')! },
    tls: deviceTls(ca),
    loginOf: (username: string) => ({ username, password: Buffer.from(passwords.get(username)!) }),
  };
}

async function createKafkaRules(port: number): Promise<void> {
  const { AclOperationTypes, AclPermissionTypes, AclResourceTypes, ResourcePatternTypes } = kafkajs;
  const acl = Object.entries(KAFKA_RULES).flatMap(([user, { READ, WRITE }]) => {
    const allow = (operation: 'READ' | 'WRITE', type: 'TOPIC' | 'GROUP', resourceName: string) => ({
      principal: `User:${user}`,
      host: '*',
      permissionType: AclPermissionTypes.ALLOW,
      operation: AclOperationTypes[operation],
      resourceType: AclResourceTypes[type],
      resourcePatternType: ResourcePatternTypes.LITERAL,
      resourceName,
    });
    return [
      allow('READ', 'GROUP', user),
      ...READ.map((topic) => allow('READ', 'TOPIC', topic)),
      ...WRITE.map((topic) => allow('WRITE', 'TOPIC', topic)),
    ];
  });
  const admin = new kafkajs.Kafka({ brokers: [addressOf(port)], logLevel: kafkajs.logLevel.NOTHING }).admin();
  await admin.connect();
  await admin.createAcls({ acl });
  await admin.disconnect();
}
