// Decodes the records of a range for a sink.
import { expect, it } from 'vitest';
import { recordOf } from '../../../../src/features/sinks/pending-records.ts';

/** A cursor on a record that has one header. */
function cursorWith(name: Buffer, value: string | null) {
  const bytes = Buffer.concat([name, Buffer.from(value ?? '')]);
  const [itemStart, itemEnd] = value === null ? [-1, -1] : [name.length, bytes.length];
  let readCount = 0;
  return {
    ...{ bytes, keyStart: -1, valueStart: -1, attributeCount: 0, headerCount: 1 },
    ...{ nameStart: 0, nameEnd: name.length, itemStart, itemEnd },
    rewindHeaders() {},
    nextHeader: () => readCount++ === 0,
  };
}

it('shares a header with the previous record only if its name and value are the same', () => {
  const names = [Buffer.from('a'), Buffer.from('b'), Buffer.from('é'), Buffer.from([0xe9]), Buffer.alloc(0)];
  const headers = names.flatMap((name) => ['1', '2', '12', '', null].map((value) => [name, value] as const));
  for (const first of headers)
    for (const second of headers) {
      const previous = recordOf(cursorWith(...first));
      expect(recordOf(cursorWith(...second), previous)).toEqual(recordOf(cursorWith(...second)));
    }
  const previous = recordOf(cursorWith(...headers[0]));
  expect(recordOf(cursorWith(...headers[0]), previous).headers[0]).toBe(previous.headers[0]);
});
