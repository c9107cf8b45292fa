// The thread that encodes a Parquet sink's files. See encoder.ts.
import { parentPort, workerData } from 'node:worker_threads';
import { freeBuffer } from '../../../../../storage/base/free-buffer.ts';
import { RecordRejected, type SourcePartition } from '../../writer.ts';
import type { Layout } from './columns.ts';
import { DayFiles } from './day-files.ts';
import type { DayFile } from './journal.ts';
import { type PackedRecords, unpack } from './packed-records.ts';

export interface AddRequest {
  readonly records: PackedRecords;
  readonly source: SourcePartition;
  readonly isRehearsal: boolean;
}

export type AddReply =
  | { readonly rowCount: number; readonly isFull: boolean }
  | Pick<RecordRejected, 'message' | 'offset' | 'summary'>;

const files = new DayFiles(workerData as Layout);

function add({ records, source, isRehearsal }: AddRequest): AddReply {
  try {
    const rowCount = files.add(unpack(records), source, records.bytes.length, isRehearsal);
    return { rowCount, isFull: files.isFull };
  } catch (error) {
    if (!(error instanceof RecordRejected)) throw error;
    return { message: error.message, offset: error.offset, summary: error.summary };
  } finally {
    freeBuffer(records.bytes);
    records.numbers.buffer.transfer(0);
  }
}

parentPort!.on('message', (request: AddRequest | 'finish') => {
  if (request !== 'finish') return parentPort!.postMessage(add(request));
  const finished: DayFile[] = files.finish();
  parentPort!.postMessage(
    finished,
    finished.map(({ bytes }) => bytes.buffer as ArrayBuffer),
  );
});
