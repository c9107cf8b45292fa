// Keys of the [kafka] table reach the Kafka front end.
import { expect, test } from 'vitest';
import { kafkaSettings } from '../../../protocols/kafka/settings.ts';
import { LISTENER, validConfig } from './fixtures.ts';

test('decompressed_size_max sets the decompression limit', () => {
  const { kafka } = validConfig(`${LISTENER}\n[kafka]\ndecompressed_size_max = "2MiB"`).broker;
  expect(kafkaSettings(kafka).decompressedBytesMax).toBe(2 * 1024 * 1024);
});
