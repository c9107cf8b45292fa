// Decides whether a figure is level between two days, and describes the parts that grew.

export type Parts = Record<string, number>;
export type Figures = Record<string, Parts>;

/** Growth that counts as noise in any one part, in the figure's unit. */
const SLACK: Record<string, number> = {
  files: 6,
  bytes: 4096,
  descriptors: 6,
  'metric series': 20,
  'etcd keys': 2,
  'etcd bytes': 256,
  memory: 65_536,
  'start file calls': 20,
  'start time (ms)': 100,
};
/** Segments roll and are compacted at different times, so a part varies more than the total. */
const PART_RATIO_MAX = 1.5;
const TOTAL_RATIO_MAX = 1.15;
const PARTS_SHOWN = 4;
const KIB = 1024;
/** Parts that fill up to a limit, or are emptied at one. Together they must stay below it, and they count in no total. */
const BOUNDED: readonly (readonly [figure: string, parts: RegExp, name: string, limit: number])[] = [
  ['bytes', /^(?:index|meta)\//, 'LevelDB', 1024 * KIB],
  ['bytes', /^journal\//, 'journal', 2048 * KIB],
  ['bytes', /\.cut$/, 'truncated tails', 256 * KIB],
  ['files', /\.cut$/, 'truncated tails', 60],
  // The target keeps up to 1,500 small packs and 256 catalog changes, and 256 KiB of superseded records per compacted log.
  ['files', /^backup$/, 'the backup target', 1800],
  ['bytes', /^backup$/, 'the backup target', 10_240 * KIB],
  ['memory', /^(?:Table|Catalog|LogUploader)\./, "the backup's catalog", 2048 * KIB],
  // One block per client ID that has had a message, up to `outcomeBytesMax`.
  ['memory', /^RecentOutcomes\./, 'recent outcomes', 65_536 * KIB],
  ['memory', /^History\./, "the dashboard's history", 2048 * KIB],
  [
    'memory',
    /^BufferPool\.|^(?:Chunk|FileBlock|\w+Writer|\w+Cursor|MessageView|RecordReader|DeliveryReader)\./,
    'buffers',
    32_768 * KIB,
  ],
];

export const EPOCHS_PART = 'leader epochs of replicas';
/** The replicas of compacted partitions in the cluster: 21 partitions, on three nodes. */
const COMPACTED_REPLICAS = 3 * 21;
/** Parts that record an event for good, because safety depends on it. They may rise by a fixed amount per day. */
const RECORDED: readonly (readonly [figure: string, part: string, dailyMax: number])[] = [
  // Without the end of an old epoch, a returning replica's divergence would go unnoticed. A failover begins one epoch.
  ['bytes', EPOCHS_PART, 100 * COMPACTED_REPLICAS],
  // The same epochs in the heap of one node, as two numbers each.
  ['memory', EPOCHS_PART, (16 * COMPACTED_REPLICAS) / 3],
];

export interface Verdict {
  readonly isLevel: boolean;
  readonly lines: readonly string[];
}

/** Combines the figures of several days, part by part. */
export function combine(days: readonly Figures[], pick: (values: number[]) => number): Figures {
  const combined: Figures = {};
  for (const [figure, parts] of days.flatMap((day) => Object.entries(day))) {
    const measured = days.flatMap((day) => day[figure] ?? []);
    combined[figure] ??= {};
    for (const part of Object.keys(parts))
      combined[figure][part] ??= pick(measured.map((one) => one[part] ?? 0));
  }
  return combined;
}

const sum = (parts: Parts): number => Object.values(parts).reduce((total, value) => total + value, 0);
const select = (parts: Parts, isSelected: (part: string) => boolean): Parts =>
  Object.fromEntries(Object.entries(parts).filter(([part]) => isSelected(part)));

/** @param days the time between the two measurements */
export function compare(
  figure: string,
  before: Parts,
  after: Parts,
  days: number,
  showsAll = false,
): Verdict {
  const bounds = BOUNDED.filter(([boundedFigure]) => boundedFigure === figure);
  const records = RECORDED.filter(([recordedFigure, part]) => recordedFigure === figure && part in after);
  const isFree = (part: string) =>
    !bounds.some(([, pattern]) => pattern.test(part)) && !records.some(([, name]) => name === part);
  const verdicts = [compareFree(figure, select(before, isFree), select(after, isFree), showsAll)];
  for (const [, pattern, name, limit] of bounds) {
    const totalOf = (parts: Parts) => sum(select(parts, (part) => pattern.test(part)));
    const isLevel = totalOf(after) <= limit;
    const line = row(`  besides: ${name}`, totalOf(before), totalOf(after), isLevel ? 'bounded' : 'GREW');
    verdicts.push({ isLevel, lines: [line] });
  }
  for (const [, part, dailyMax] of records) {
    const [from, to] = [before[part] ?? 0, after[part]!];
    const isLevel = to - from <= dailyMax * days;
    const verdict = `${Math.round((to - from) / days)} a day${isLevel ? '' : ', GREW'}`;
    verdicts.push({ isLevel, lines: [row(`  besides: ${part}`, from, to, verdict)] });
  }
  return { isLevel: verdicts.every(({ isLevel }) => isLevel), lines: verdicts.flatMap(({ lines }) => lines) };
}

function compareFree(figure: string, before: Parts, after: Parts, showsAll: boolean): Verdict {
  const slack = SLACK[figure]!;
  const changes = Object.entries(after)
    .map(([part, to]) => {
      const from = before[part] ?? 0;
      return { part, from, to, grew: to > from * PART_RATIO_MAX + slack };
    })
    .sort((a, b) => b.to - b.from - (a.to - a.from));
  const isLevel = sum(after) <= sum(before) * TOTAL_RATIO_MAX + slack && !changes.some(({ grew }) => grew);
  const shown = changes.filter(
    ({ from, to, grew }, rank) => grew || (to > from && rank < (showsAll ? Infinity : PARTS_SHOWN)),
  );
  const lines = [
    row(figure, sum(before), sum(after), isLevel ? 'level' : 'GREW'),
    ...shown.map(({ part, from, to, grew }) => row(`  ${part}`, from, to, grew ? 'GREW' : '')),
  ];
  return { isLevel, lines };
}

function row(name: string, from: number, to: number, verdict: string): string {
  const cell = (value: number) => Math.round(value).toLocaleString('en-US').padStart(13);
  return `${name.padEnd(60)}${cell(from)}${cell(to)}  ${verdict}`.trimEnd();
}
