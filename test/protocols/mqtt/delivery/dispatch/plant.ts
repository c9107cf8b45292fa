// A delivery fixture with fleets of subscribers, and two partitions in each topic.
import { expect, vi } from 'vitest';
import { untilTrue } from '../../../../helpers/wait.ts';
import { type ClientOptions, DeliveryFixture, type FakeClient } from './delivery-fixture.ts';

export const numbers = (count: number) => Array.from({ length: count }, (_, index) => String(index));

export class Plant extends DeliveryFixture {
  constructor() {
    super();
    this.hub.topics.partitions = 2;
  }

  subscriber(filters: readonly string[], options?: ClientOptions): FakeClient {
    const client = this.client(filters.join(), options);
    for (const filter of filters) this.subscribe(client, filter);
    return client;
  }

  fleet(size: number, filter: string, options?: ClientOptions): FakeClient[] {
    return Array.from({ length: size }, () => this.subscriber([filter], options));
  }

  send(topic: string, payload: string, options?: Parameters<DeliveryFixture['publish']>[3]): void {
    this.publish(topic.split('/')[0]!, topic, payload, options);
  }

  /** Sends a command, and returns the number of other deliveries until it is sent. */
  deliveriesBeforeCommand({ session }: FakeClient): Promise<number> {
    const initialCount = this.counters.messagesDelivered;
    this.send('commands/pump', 'stop');
    return new Promise((resolve) =>
      vi.spyOn(session, 'deliver').mockImplementationOnce(() => {
        resolve(this.counters.messagesDelivered - initialCount);
        return true;
      }),
    );
  }
}

export function close(clients: readonly FakeClient[]): void {
  for (const { session } of clients) session.close();
}

export async function expectAll(clients: readonly FakeClient[], payloads: readonly string[]): Promise<void> {
  await untilTrue(() => clients.every(({ packets }) => packets.length >= payloads.length));
  for (const client of clients) expect(client.payloads.join()).toBe(payloads.join());
}
