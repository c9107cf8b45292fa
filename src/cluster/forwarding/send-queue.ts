// Runs the sends of all partitions in one tick at the end of the event-loop turn, so that they share a write per node.
import { timers } from '../../../storage/base/timers.ts';

interface Sender {
  sendQueued(): void;
}

export class SendQueue {
  #first: Sender | undefined;
  #senders = new Set<Sender>();

  add(sender: Sender): void {
    this.#schedule();
    this.#senders.add(sender);
  }

  /** Runs one sender before all others. */
  addFirst(sender: Sender): void {
    this.#schedule();
    this.#first = sender;
  }

  #schedule(): void {
    if (this.#senders.size === 0 && this.#first === undefined) timers.setImmediate(() => this.#run());
  }

  #run(): void {
    const first = this.#first;
    const senders = this.#senders;
    this.#first = undefined;
    this.#senders = new Set();
    first?.sendQueued();
    for (const sender of senders) sender.sendQueued();
  }
}
