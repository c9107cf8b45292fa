// Reports the appends to the partitions that this node leads. A request costs nothing for idle partitions.
import { ARRIVAL_MARKS_MAX, type ArrivalMark } from '../../../../protocols/port/arrivals.ts';
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';
import type { LeaderRoute } from '../leader-route.ts';
import type { ReportReply } from './messages.ts';

interface Change extends LruNode<Change> {
  readonly route: LeaderRoute;
  version: number;
  readonly marks: { readonly mark: ArrivalMark; readonly version: number }[];
}

export class ArrivalFeed {
  readonly #changes = new Map<LeaderRoute, Change>();
  readonly #order = new LruList<Change>();
  #version = 0;

  /** Call after each append, and without a mark after a change of role. */
  note(route: LeaderRoute, mark: ArrivalMark | undefined): void {
    if (mark === undefined) this.remove(route);
    if (route.handle.leadership === undefined) return;
    let change = this.#changes.get(route);
    if (change === undefined) {
      change = { route, version: 0, marks: [], older: undefined, newer: undefined };
      this.#changes.set(route, change);
      this.#order.add(change);
    }
    const version = ++this.#version;
    change.version = version;
    if (mark !== undefined && change.marks.push({ mark, version }) > ARRIVAL_MARKS_MAX) change.marks.shift();
    this.#order.touch(change);
  }

  remove(route: LeaderRoute): void {
    const change = this.#changes.get(route);
    if (change !== undefined) this.#order.remove(change);
    this.#changes.delete(route);
  }

  reportAfter(after: number): Omit<ReportReply, 'catalogRevision'> {
    const reports: ReportReply['reports'][number][] = [];
    for (let change = this.#order.newest; change && change.version > after; change = change.older) {
      const { key, handle } = change.route;
      const marks: number[] = [];
      for (const { mark, version } of change.marks) if (version > after) marks.push(mark.offset, mark.stamp);
      reports.push([key, handle.leaderEpoch, handle.pendingEnd, marks]);
    }
    return { version: this.#version, reports };
  }
}
