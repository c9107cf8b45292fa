// Checks the output of a sequence client.
//
// The client's idempotent producer sends the numbers 0, 1, 2… to the partitions in turn and never gives up, so each
// number has exactly one valid offset. Any loss, duplicate or reordering puts a number at another one. The client prints:
//
//   acked producer PARTITION OFFSET NUMBER
//   read GROUP PARTITION OFFSET NUMBER
//   committed GROUP PARTITION OFFSET       the commit was acknowledged
//   fetched GROUP PARTITION OFFSET         the coordinator returned this committed offset
//   failed REASON
//   sent COUNT                             once its standard input has ended and all sends have completed

export const PARTITIONS = 3;

export const numberAt = (partition: number, offset: number): number => offset * PARTITIONS + partition;

export class SequenceHistory {
  readonly violations: string[] = [];
  sent: number | undefined;
  /** The next offset, by event, actor and partition. */
  readonly #positions = new Map<string, number>();

  position(event: string, actor: string, partition: number): number {
    return this.#positions.get(`${event} ${actor} ${partition}`) ?? 0;
  }

  /** The position in each partition. */
  positions(event: string, actor: string): number[] {
    return Array.from({ length: PARTITIONS }, (_, partition) => this.position(event, actor, partition));
  }

  record(line: string): void {
    const [event = '', actor = '', ...fields] = line.split(' ');
    const [partition = 0, offset = 0, number] = fields.map(Number);
    const position = this.position(event, actor, partition);
    const advanceTo = (next: number) =>
      this.#positions.set(`${event} ${actor} ${partition}`, Math.max(position, next));
    const report = (problem: string) => this.violations.push(`${line}: ${problem}`);
    if (event === 'sent') this.sent = Number(actor);
    if (event === 'failed') report('the client gave up');
    if (event === 'committed') advanceTo(offset);
    if (event === 'acked' || event === 'read') {
      if (number !== numberAt(partition, offset)) report(`expected number ${numberAt(partition, offset)}`);
      if (event === 'read' && offset > position) report(`skipped offset ${position}`);
      advanceTo(offset + 1);
    }
    if (event === 'read' || event === 'fetched') {
      const committed = this.position('committed', actor, partition);
      if (offset < committed) report(`lost the commit of offset ${committed}`);
    }
  }
}
