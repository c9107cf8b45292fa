// Makes aedes send PUBACK only after the message is stored.
//
// aedes calls `authorizePublish`, sends PUBACK, and then calls `publish`. The hook is thus the last step that can delay
// the acknowledgement, so a wrapper around it publishes the message, and aedes' own call only waits for the outcome.
import { AedesStoreError } from './aedes-state.ts';
import type { AedesPacket } from './packets.ts';
import type { Done, PublishingBroker, PublishPipeline } from './publish-pipeline.ts';

type AuthorizePublish = (client: object | null, packet: AedesPacket, done: Done) => void;

export interface AuthorizingBroker extends PublishingBroker {
  authorizePublish: AuthorizePublish;
}

export function acknowledgeWhenStored(broker: AuthorizingBroker, pipeline: PublishPipeline): void {
  const publish = broker.publish.bind(broker);
  /** The outcome of each early publish, until aedes asks for it. */
  const outcomes = new WeakMap<AedesPacket, Promise<Error | null | undefined>>();
  const published = new WeakSet<AedesPacket>();

  function store(client: object, packet: AedesPacket, acknowledge: Done): void {
    published.add(packet);
    let isAnswered = false;
    const answer: Done = (error) => {
      if (isAnswered) return;
      isAnswered = true;
      // MQTT 3 cannot refuse a message. Without a PUBACK, the client would resend it for ever, ahead of its later ones.
      acknowledge(error instanceof AedesStoreError && !error.isTemporary ? null : error);
    };
    const outcome = new Promise<Error | null | undefined>((resolve) => {
      pipeline.whenStored(packet, answer);
      publish(packet, client, (error) => {
        resolve(error);
        answer(error);
      });
    });
    outcomes.set(packet, outcome);
  }

  function wrap(authorize: AuthorizePublish): AuthorizePublish {
    return function wrapper(this: unknown, client, packet, done) {
      // A replacement may call the hook that it replaced, and still deny the message afterwards.
      if (wrapper !== current || client === null) return authorize.call(this, client, packet, done);
      return authorize.call(this, client, packet, (error) => {
        if (error || !awaitsPuback(packet) || published.has(packet)) done(error);
        else store(client, packet, done);
      });
    };
  }

  let current = wrap(broker.authorizePublish);
  Object.defineProperty(broker, 'authorizePublish', {
    configurable: true,
    enumerable: true,
    get: () => current,
    set: (authorize: AuthorizePublish) => {
      current = wrap(authorize);
    },
  });
  broker.publish = (packet, client, done) => {
    const outcome = outcomes.get(packet);
    if (outcome === undefined || typeof client === 'function' || done === undefined)
      return publish(packet, client, done);
    outcomes.delete(packet);
    void outcome.then(done);
  };
}

/** The hook also sees wills, and packets that the application checks itself. Only aedes' parser sets `length`. */
function awaitsPuback(packet: AedesPacket): boolean {
  return packet.qos === 1 && packet.messageId !== undefined && 'length' in packet;
}
