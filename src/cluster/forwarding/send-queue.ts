// Runs the sends of all partitions in one tick at the end of the event-loop turn, so that they share a write per node.
import { timers } from '../../../storage/base/timers.ts';

interface Sender {
  sendQueued(): void;
}

export class SendQueue {
  #senders = new Set<Sender>();

  add(sender: Sender): void {
    if (this.#senders.size === 0) timers.setImmediate(() => this.#run());
    this.#senders.add(sender);
  }

  #run(): void {
    const senders = this.#senders;
    this.#senders = new Set();
    for (const sender of senders) sender.sendQueued();
  }
}
