// Frees buffers as `polylog start` does, so that every test would notice a use after the free.
import { enableBufferTransfer } from '../src/cli/server/buffer-transfer.ts';

enableBufferTransfer();
