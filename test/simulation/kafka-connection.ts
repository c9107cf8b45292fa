// Carries encoded Kafka requests from one client to the handlers of one process, in order.
import type { Call, KafkaContext } from '../../protocols/kafka/api.ts';
import { APIS } from '../../protocols/kafka/apis.ts';
import { ApiIndex } from '../../protocols/kafka/network/api-index.ts';
import { Throttle } from '../../protocols/kafka/quotas/throttle.ts';
import { readRequestHeader, writeRequestFrame } from '../../protocols/kafka/wire/headers.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../protocols/kafka/wire/writer.ts';
import type { ApiMessages } from '../helpers/kafka-socket.ts';
import { api as messages } from '../protocols/kafka/kafka-requests.ts';
import type { Actor } from './scheduler.ts';
import type { World } from './world.ts';

const REQUEST_TIMEOUT_MS = 1_500;
const LATENCY_MS = 0.2;
const SERVED = new ApiIndex(APIS);
/** Shared, because there is no await between a write and its take(). */
const WRITER = new WireWriter();

export class KafkaConnection {
  readonly #world: World;
  readonly #actor: Actor;
  readonly #call: Omit<Call, 'version'>;
  /** A handler that returns a promise holds up later requests, as on a socket. */
  #previousHandler: Promise<unknown> = Promise.resolve();

  constructor(world: World, actor: Actor, kafka: KafkaContext) {
    this.#world = world;
    this.#actor = actor;
    this.#call = {
      kafka,
      clientId: 'simulation',
      authentication: { mechanisms: [], handshake: () => 0, step: async () => undefined },
      throttle: new Throttle(kafka.hub, () => {}),
      owner: 'simulation',
      resources: { hold() {}, room: () => Infinity, yieldIfDue: () => undefined },
      localEndpoint: { host: 'local', port: 1 },
      principal: { name: 'ANONYMOUS', listener: 'kafka', remoteAddress: '127.0.0.1' },
      onCancel: () => () => {},
    };
  }

  /** Resolves to undefined after a timeout. Only Produce can start after that: Kafka cannot fence other late requests. */
  request<Req extends Fields, Res extends Fields>(
    api: ApiMessages<Req, Res>,
    version: number,
    body: StructInput<Req>,
  ): Promise<StructValue<Res> | undefined> {
    const world = this.#world;
    writeRequestFrame(
      WRITER,
      { apiKey: api.key, apiVersion: version, correlationId: 1, clientId: '' },
      api.request,
      body,
    );
    const request = new WireReader(Buffer.from(WRITER.take().subarray(4)));
    readRequestHeader(request);
    return new Promise((resolve) => {
      let isAbandoned = false;
      const timer = world.clock.setTimer(REQUEST_TIMEOUT_MS, () => {
        isAbandoned = api.key !== messages.produce.key;
        resolve(undefined);
      });
      const onKilled = () => world.clock.setTimer(LATENCY_MS, () => resolve(undefined));
      this.#actor.killListeners.add(onKilled);
      const serve = async (): Promise<void> => {
        const handler = this.#previousHandler.then(() =>
          isAbandoned
            ? undefined
            : SERVED.find(api.key, version)!.handle(request, { ...this.#call, version }),
        );
        this.#previousHandler = handler;
        const outcome = await handler;
        if (outcome === undefined) return;
        let response: StructValue<Res> | undefined;
        // A handler can close the connection instead of responding.
        if (outcome.write(WRITER, 1, await outcome.deferred?.ready) === undefined) {
          const reader = new WireReader(Buffer.from(WRITER.take().subarray(8)));
          if (api.response.hasFlexibleHeader(version)) reader.skipTaggedFields();
          response = api.response.read(reader, version);
        }
        timer.cancel();
        this.#actor.killListeners.delete(onKilled);
        const isLost = world.random.chance(world.clientReplyLoss);
        world.clock.setTimer(LATENCY_MS, () => resolve(isLost ? undefined : response));
      };
      this.#actor.setTimer(LATENCY_MS, () => void serve().catch(world.scheduler.fail));
    });
  }
}
