// The settings and topics of the fixtures that `make-sessions.ts` writes.

const topicsTable = (partitions: number): string =>
  `[topics]\npartitions = ${partitions}\nstate_partitions = 1\nconfig."retention.ms" = -1\n`;

export const MAPPING_TOML = `${topicsTable(2)}[[mapping]]\nmatch = "shop/orders"\ntopic = "orders"\n`;
export const ORDER = { topic: 'orders', key: 'order-7' };
export const SETTING = { topic: 'plant', key: 'plant/7' };

export const BACKLOG_TOML = topicsTable(1);
/** Enough Kafka topics for sessions to store their cursors as a snapshot. */
export const COMMAND_TOPICS = Array.from({ length: 70 }, (_, index) => `d${index}/cmd`);
