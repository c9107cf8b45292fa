// The packaged configurations from which `polylog init` starts.
import { readFile } from 'node:fs/promises';
import { packageFile } from '../../package-files.ts';

const FILES = { default: ['polylog.toml'], edge: ['examples', 'edge.toml'] } as const;

type Profile = keyof typeof FILES;

export const EDGE_OFFER = `The hub flushes before every acknowledgement, which writes about 8 KiB per message at low rates.
For an SD card or eMMC, consider polylog init --edge.
`;

export const EDGE_NOTICE = `To reduce flash wear, occasional messages wait up to 250 ms for a shared flush, and QoS 0 messages are flushed every 10 seconds.
Above 2 GiB, it deletes the oldest records, even unread ones. These settings are under [storage].
`;

/** Not in the packaged files: existing hubs run from those, and their clients may write to a topic of this name. */
export const RECEIPTS_SETTING = `# A message with the header polylog.receipt gets a receipt in this topic.
receipts_topic = "receipts"
`;

/** Turns receipts on. Omits the schema directive, whose path is relative to the package. */
export async function packagedConfig(profile: Profile): Promise<string> {
  const text = await readFile(packageFile('config', ...FILES[profile]), 'utf8');
  return text
    .replaceAll('\r\n', '\n')
    .replace(/^#:schema .*\n/, '')
    .replace(/^\[mqtt\]\n/m, `$&${RECEIPTS_SETTING}`);
}

/** The edge profile's opening comment on its trade-offs, and its storage and topic tables. */
export async function edgeSections(): Promise<string> {
  const text = await packagedConfig('edge');
  const tradeOffs = text.slice(0, text.indexOf('#\n# The listeners'));
  return tradeOffs + text.slice(text.indexOf('\n[storage]\n') + 1, text.indexOf('\n[mqtt]\n') + 1);
}
