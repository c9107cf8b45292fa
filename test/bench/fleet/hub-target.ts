// One hub process, or a cluster of them, with the shipped settings.
import { randomUUID } from 'node:crypto';
import { createCertificates } from '../../helpers/certificates.ts';
import { addressOf, freePort } from '../../helpers/ports.ts';
import { withShippedSettings } from '../../helpers/shipped-config.ts';
import { createTopic } from '../kafka-requests.ts';
import { ANONYMOUS_LISTENER, accessRule } from '../secured-hub.ts';
import { deviceTls } from './device-sockets.ts';
import { openKafkaBackend } from './kafka-backend.ts';
import { type Nodes, type NodesOptions, startNodes } from './nodes.ts';
import type { FleetTarget, Message } from './target.ts';

export interface HubTargetOptions extends NodesOptions {
  readonly unrelatedPartitions: number;
  readonly usesTls: boolean;
  readonly usesPasswords: boolean;
  readonly connections: number;
  /** Further sections of the configuration. */
  readonly toml?: string;
}

export async function startHubTarget(options: HubTargetOptions): Promise<FleetTarget & Nodes> {
  const { directory, nodes, unrelatedPartitions, usesPasswords } = options;
  const certificates = options.usesTls ? await createCertificates(directory) : undefined;
  const secret = randomUUID();
  const auth = usesPasswords ? ANONYMOUS_LISTENER : '';
  const configure = async () => {
    const sections = [
      await listener('kafka', auth),
      await listener(
        'mqtt',
        auth,
        certificates?.toml ?? '',
        `limits = { connections = ${options.connections} }`,
      ),
      options.toml ?? '',
    ];
    if (usesPasswords)
      sections.push(
        `[[user]]\nname = "device"\npassword = "${secret}"`,
        accessRule('device', 'allow', 'mqtt = "#"'),
        accessRule('ANONYMOUS', 'allow', 'topic = "*"'),
        accessRule('ANONYMOUS', 'allow', 'group = "*"'),
      );
    return withShippedSettings(sections.join('\n'));
  };
  const running = await startNodes(options, configure);
  const { hubs } = running;
  const kafkaPorts = hubs.map(({ kafkaPort }) => kafkaPort);
  const topics = { readings: 1, commands: 1, status: 1, settings: 1, unrelated: unrelatedPartitions };
  for (const [name, partitions] of Object.entries(topics))
    if (partitions > 0) await createTopic(kafkaPorts[0]!, name, partitions, Math.min(nodes, 3));
  return Object.assign(running, {
    access: {
      ports: hubs.map(({ mqttPort }) => mqttPort),
      tls: certificates && deviceTls(certificates.ca),
      loginOf: usesPasswords ? () => ({ username: 'device', password: Buffer.from(secret) }) : undefined,
    },
    openBackend: (onMessage: (message: Message) => void) => openKafkaBackend(kafkaPorts, onMessage),
  });
}

async function listener(protocol: string, ...keys: string[]): Promise<string> {
  const bind = addressOf(await freePort());
  return [`[[listener]]\nname = "${protocol}"\nprotocol = "${protocol}"\nbind = "${bind}"`, ...keys].join(
    '\n',
  );
}
