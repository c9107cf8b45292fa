// Logs in with kafkajs. See kafka-security.ts.
import { readFileSync } from 'node:fs';
import { Kafka, type KafkaConfig, logLevel, Partitioners, type SASLOptions } from 'kafkajs';

export interface Attempt {
  readonly broker: string;
  /** A SASL mechanism, `mTLS` or `none`. */
  readonly mechanism: string;
  /** A password, the URL of a token, or a PEM file. */
  readonly secret: string;
  readonly topic: string;
}

function credentials(
  ca: Buffer,
  { mechanism, secret }: Attempt,
  username: string,
): Pick<KafkaConfig, 'ssl' | 'sasl'> {
  if (mechanism === 'none') return { ssl: { ca } };
  if (mechanism === 'mTLS') return { ssl: { ca, cert: readFileSync(secret), key: readFileSync(secret) } };
  const oauthBearerProvider = async () => ({ value: await (await fetch(secret)).text() });
  return { ssl: { ca }, sasl: { mechanism, username, password: secret, oauthBearerProvider } as SASLOptions };
}

/** Returns the consumed value, or the error. */
export async function attemptWithKafkaJs(caFile: string, attempt: Attempt, user = 'alice'): Promise<string> {
  const { broker, topic } = attempt;
  const kafka = new Kafka({
    brokers: [broker],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 10_000,
    retry: { retries: 0 },
    ...credentials(readFileSync(caFile), attempt, user),
  });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: 'readers', maxWaitTimeInMs: 50 });
  try {
    await producer.connect();
    await producer.send({ topic, messages: [{ value: 'ok' }] });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    return await new Promise((resolve, reject) => {
      consumer.run({ eachMessage: async ({ message }) => resolve(`${message.value}`) }).catch(reject);
    });
  } catch (error) {
    return String(error);
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
  }
}
