// The fixed sizes that relate a stored batch to its encoding. They serve estimates only.

export const STORED_BATCH_FRAME_BYTES = 78;
/** The stored size of a record without a key, headers, attributes or value. */
export const STORED_RECORD_BYTES_MIN = 37;
/** The encoded size of such a record. */
export const RECORD_BYTES_MIN = 7;
/** The arrival stamp in a batch's first record, if that has no other attribute. */
export const STAMP_BYTES = 15;
