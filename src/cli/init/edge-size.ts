// Fits the sizes of the edge profile to the disk that will hold the data.
import { freeBytes, storedLogBytes } from '../../config/disk-room.ts';

const MIB = 1024 ** 2;
/** The values of config/examples/edge.toml, and the default reserve. */
const PROFILE_MIB = { retention: 2048, segment: 16, reserve: 256 };
/** The rest is for indexes, the journal, and the records that arrive between two checks. */
const LOG_SHARE = 0.7;
const RESERVE_MIN_MIB = 16;
const RETENTION_MIN_MIB = 4;

/** Returns a function that replaces the sizes in the profile's text, or in a notice about it. */
export async function edgeSizer(dataDirectory: string): Promise<(text: string) => string> {
  const roomMib =
    (((await freeBytes(dataDirectory)) ?? Infinity) + (await storedLogBytes(dataDirectory))) / MIB;
  const reserve = clamp(roomMib / 4, RESERVE_MIN_MIB, PROFILE_MIB.reserve);
  const retention = clamp((roomMib - reserve) * LOG_SHARE, RETENTION_MIN_MIB, PROFILE_MIB.retention);
  if (retention === PROFILE_MIB.retention) return (text) => text;
  const segment = clamp(retention / 16, 1, PROFILE_MIB.segment);
  return (text) =>
    text
      .replace('Above 2 GiB', `Above ${retention} MiB`)
      .replace(
        /^retention_size = .*/m,
        `retention_size = "${retention}MiB"\ndisk_reserve_size = "${reserve}MiB"`,
      )
      .replace(/^"segment.bytes" = .*/m, `"segment.bytes" = ${segment * MIB}`);
}

function clamp(value: number, min: number, max: number): number {
  return Math.max(min, Math.min(max, Math.floor(value)));
}
