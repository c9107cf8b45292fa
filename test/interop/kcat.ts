// kcat (librdkafka) as a Kafka client.
import { run } from '../helpers/child.ts';
import type { KafkaClient } from '../helpers/kafka-clients.ts';

/** Runs kcat once per record, so that values may contain arbitrary bytes. */
export const kcat: KafkaClient = {
  name: 'kcat',
  groupsHeaders: false,

  async produce(port, topic, records) {
    for (const { key, value, headers } of records)
      await produceWithKcat(port, topic, { key, value, headers });
  },

  async consume(port, groupId, topic, count) {
    // Length-prefix the binary key and value.
    const format = '%K %S %h\\n%k%s';
    const options = ['-X', 'auto.offset.reset=earliest', '-c', `${count}`, '-f', format];
    let output = await run('kcat', ['-q', '-b', `127.0.0.1:${port}`, '-G', groupId, topic, ...options]);
    return Array.from({ length: count }, () => {
      const head = /^(-?\d+) (-?\d+) (.*)\n/.exec(output.toString('latin1'));
      if (head === null) throw new Error(`unexpected kcat output: ${output}`);
      const [line, keyLength, valueLength, headersText = ''] = head;
      // latin1 preserved the byte positions; the headers are UTF-8.
      const headers = Buffer.from(headersText, 'latin1').toString();
      const take = (length: number): Buffer => {
        const bytes = output.subarray(0, length);
        output = output.subarray(length);
        return bytes;
      };
      take(line.length);
      return {
        key: Number(keyLength) < 0 ? null : take(Number(keyLength)),
        value: Number(valueLength) < 0 ? null : take(Number(valueLength)),
        headers: headers
          .split(',')
          .filter((header) => header !== '')
          .map((header) => {
            const equals = header.indexOf('=');
            return [header.slice(0, equals), Buffer.from(header.slice(equals + 1))] as const;
          }),
      };
    });
  },
};

export async function produceWithKcat(
  port: number,
  topic: string,
  record: Parameters<KafkaClient['produce']>[2][number],
  extraArgs: readonly string[] = [],
): Promise<void> {
  const { key, value, headers } = record;
  const common = ['-q', '-b', `127.0.0.1:${port}`, '-P', '-t', topic];
  const headerOptions = headers.flatMap(([name, text]) => ['-H', `${name}=${text}`]);
  const args = [...common, ...headerOptions, ...extraArgs];
  if (value === null) {
    // kcat skips empty lines. With -Z, a key followed by an empty value produces a null value.
    if (key === null) throw new Error('kcat cannot produce a record with a null key and a null value');
    await run('kcat', [...args, '-Z', '-K', ':'], { input: `${key}:\n` });
    return;
  }
  const keyOptions = key === null ? [] : ['-k', key.toString()];
  // The delimiter never occurs, so all of stdin is one value.
  await run('kcat', [...args, ...keyOptions, '-D', '\u0001\u0002no delimiter\u0003'], { input: value });
}
