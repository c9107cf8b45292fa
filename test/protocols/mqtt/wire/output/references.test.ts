// A range's buffer returns to its pool only after the last write of a payload in it.
import { expect, it, vi } from 'vitest';
import { COPY_BYTES_MAX, RECIPIENT_BYTES } from '../../../../../protocols/mqtt/copy-bytes.ts';
import { FlushQueue, Output, OutputBuffers } from '../../../../../protocols/mqtt/wire/output/output.ts';
import { MessageView } from '../../../../../protocols/mqtt/wire/records/message-view.ts';

const SIZES = [COPY_BYTES_MAX + 1, RECIPIENT_BYTES + 1];

function openRange(byteLength: number) {
  const bytes = Buffer.alloc(byteLength, 'payload');
  const range = { bytes, start: 0, end: byteLength, nextOffset: 1, release: vi.fn() };
  const message = new MessageView();
  message.beginRange(bytes, byteLength);
  return {
    release: range.release,
    end: () => message.endRange(range),
    /** Returns the function that completes the write. */
    send(buffers: OutputBuffers): (error?: Error) => void {
      const write = vi.fn();
      const output = new Output(
        { writableLength: 0, write, cork() {}, uncork() {} },
        buffers,
        new FlushQueue(() => {}),
      );
      output.writeReference(bytes, message.referencePayload());
      output.flush();
      return write.mock.calls[0]![1];
    },
  };
}

it.each(SIZES)('releases a range after its last write of %i bytes', (byteLength) => {
  const [range, buffers] = [openRange(byteLength), new OutputBuffers()];
  const [first, second] = [range.send(buffers), range.send(buffers)];
  range.end();
  first();
  expect(range.release).not.toHaveBeenCalled();
  second();
  expect(range.release).toHaveBeenCalledOnce();
});

it.each(SIZES)('keeps a range that is still being read after a write of %i bytes', (byteLength) => {
  const range = openRange(byteLength);
  range.send(new OutputBuffers())();
  expect(range.release).not.toHaveBeenCalled();
  range.end();
  expect(range.release).toHaveBeenCalledOnce();
});

it.each(SIZES)('never releases a range after a failed write of %i bytes', (byteLength) => {
  const [range, buffers] = [openRange(byteLength), new OutputBuffers()];
  const [first, second] = [range.send(buffers), range.send(buffers)];
  range.end();
  second(new Error('the peer is gone'));
  first();
  expect(range.release).not.toHaveBeenCalled();
});

it('keeps a range while the reader of another one borrows its payload', () => {
  const buffers = new OutputBuffers();
  const [lender, borrower] = [openRange(RECIPIENT_BYTES + 1), openRange(RECIPIENT_BYTES + 1)];
  const [first, second] = [lender.send(buffers), borrower.send(buffers)];
  lender.end();
  borrower.end();
  first();
  expect(borrower.release).toHaveBeenCalledOnce();
  expect(lender.release).not.toHaveBeenCalled();
  second();
  expect(lender.release).toHaveBeenCalledOnce();
});
