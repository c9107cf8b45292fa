// Intentional differences from Apache Kafka. Document new ones in protocols/kafka/README.md.

export interface Exception {
  /** Matches the program name, step number, API and version. */
  readonly request: RegExp;
  /** Matches the field path. */
  readonly path: RegExp;
  readonly reason: string;
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    request: /share(Fetch|Acknowledge) v/,
    path: /currentLeader\.leader(Id|Epoch)$/,
    reason: 'No leader hint is -1 and -1. Kafka sends 0 and 0, which could name a node',
  },
  {
    request: /^share (sessions|acknowledgements) #21 shareFetch v/,
    path: /\.records$/,
    reason: 'A redelivery has only the acquired records; Kafka sends their whole batch',
  },
  {
    request: /shareGroupDescribe v/,
    path: /Epoch$/,
    reason: 'The first assignment needs no further epoch, because no share state is initialized first',
  },
  {
    request: /^share acknowledgements #\d+ describeShareGroupOffsets v/,
    path: /startOffset$/,
    reason: "The start offset is current; Kafka's trails the acknowledgements",
  },
  {
    request: /(createTopics|describeConfigs) v/,
    path: /configs\[flush\.(ms|messages)\]/,
    reason: '`flush.messages` is 1 and `flush.ms` 1000 by default',
  },
  {
    request: /(createTopics|describeConfigs) v/,
    path: /configs\[min\.insync\.replicas\]/,
    reason: '`min.insync.replicas` is reported as a default; Kafka reports a dynamic cluster config',
  },
  {
    request: /^offsets of a group without members #\d+ offsetDelete v0/,
    path: /^(errorCode|topics\[.*\])$/,
    reason: 'A group without members or offsets is deleted immediately',
  },
  {
    request: /^producers of transactions #\d+ describeTransactions v0/,
    path: /^transactionStates\[3\]$/,
    reason: 'DescribeTransactions deduplicates transactional ids',
  },
  {
    request: /listConfigResources v1/,
    path: /^configResources\[1\]$/,
    reason: 'ListConfigResources returns no broker loggers',
  },
];
