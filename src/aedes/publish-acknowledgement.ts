// Makes aedes acknowledge a message only after it is stored, and report a refusal as the hub does to its own clients.
//
// aedes calls `authorizePublish`, sends PUBACK, and then calls `publish`. The hook is thus the last step that can delay
// the acknowledgement, so a wrapper around it publishes the message, and aedes' own call only waits for the outcome.
// Denying in the hook is also the only way to make aedes send a failure code.
import { AedesStoreError } from './aedes-state.ts';
import { type ConnectedClient, isConnectedClient } from './connections.ts';
import type { AedesPacket } from './packets.ts';
import type { Done, PublishingBroker, PublishPipeline } from './publish-pipeline.ts';

type AuthorizePublish = (client: ConnectedClient | null, packet: AedesPacket, done: Done) => void;

export interface AuthorizingBroker extends PublishingBroker {
  authorizePublish: AuthorizePublish;
  emit(event: 'clientError', client: object, error: Error): void;
}

export function acknowledgeWhenStored(broker: AuthorizingBroker, pipeline: PublishPipeline): void {
  const publish = broker.publish.bind(broker);
  /** The outcome of each early publish, until aedes asks for it. */
  const outcomes = new WeakMap<AedesPacket, Promise<Error | null | undefined>>();
  /** The hook's callback for each QoS 2 message, which aedes publishes before it sends PUBREC. */
  const denials = new WeakMap<AedesPacket, Done>();
  const published = new WeakSet<AedesPacket>();

  function store(client: ConnectedClient, packet: AedesPacket, acknowledge: Done): void {
    published.add(packet);
    let isAnswered = false;
    const answer: Done = (error) => {
      if (isAnswered) return;
      isAnswered = true;
      if (!error) acknowledge();
      // A failure code would make the client discard the message. After a disconnection, it sends it again.
      else if (!isFinal(client, error)) client.emit('error', error);
      // MQTT 3 cannot refuse a message. Without a PUBACK, the client would resend it for ever, ahead of its later ones.
      else acknowledge(client.version === 5 ? error : null);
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
        if (error || !awaitsAcknowledgement(packet) || published.has(packet)) return done(error);
        if (packet.qos === 1) return store(client, packet, done);
        denials.set(packet, done);
        done();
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
    if (!client || !isConnectedClient(client) || done === undefined) return publish(packet, client, done);
    const outcome = outcomes.get(packet);
    const deny = denials.get(packet);
    outcomes.delete(packet);
    denials.delete(packet);
    if (outcome !== undefined) return void outcome.then(done);
    if (deny === undefined) return publish(packet, client, done);
    publish(packet, client, (...results) => {
      const [error] = results;
      if (!error || !isFinal(client, error)) return done(...results);
      if (client.version === 5) return deny(error);
      broker.emit('clientError', client, error);
      done();
    });
  };
}

/** MQTT 3 clients keep a message that exceeds a limit, as on the hub's own listeners. */
function isFinal({ version }: ConnectedClient, error: Error): boolean {
  return (
    error instanceof AedesStoreError && (!error.isTemporary || (version === 5 && error.code === 'limit'))
  );
}

/** The hook also sees wills, and packets that the application checks itself. Only aedes' parser sets `length`. */
function awaitsAcknowledgement(packet: AedesPacket): boolean {
  return packet.qos !== 0 && packet.messageId !== undefined && 'length' in packet;
}
