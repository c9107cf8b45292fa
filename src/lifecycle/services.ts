// Creates, starts and reconfigures the services, as their definitions say. It knows none of them by name.

import { openWithTopic } from '../../protocols/cluster/open-with-topic.ts';
import type { SocketSource } from '../../protocols/net/socket-source.ts';
import { readClientTlsFiles } from '../../protocols/net/tls-files.ts';
import type { FrontEnd, MetricSink, Service } from '../../protocols/port/index.ts';
import type { BrokerConfig, ListenerConfig } from '../config/broker-config.ts';
import { BrokerError } from './broker-error.ts';
import type { OpenNode } from './node.ts';
import type { Admins, CreatedService, ServiceDefinition, ShutdownStep } from './service-definition.ts';

interface ServicesOptions {
  readonly definitions: readonly ServiceDefinition[];
  /** Names of the services that are needed whatever the configuration. */
  readonly alwaysOpen: readonly string[];
  /** Receives the admin interfaces of each service that is created. */
  onAdmins(admins: Admins): void;
}

export interface NamedService {
  readonly name: string;
  readonly service: Service;
  readonly closesAfter: ShutdownStep;
  readonly extraCloseMs: number;
}

export class Services {
  readonly #options: ServicesOptions;
  /** In order of creation. */
  readonly #created = new Map<ServiceDefinition, CreatedService>();
  /** A reload and the appearance of a topic may ask for the same service together. */
  readonly #creations = new Map<ServiceDefinition, Promise<CreatedService>>();
  readonly #started = new Set<ServiceDefinition>();
  readonly #frontEnds: FrontEnd[] = [];
  #node!: OpenNode;
  #source: SocketSource | undefined;
  #config!: BrokerConfig;
  #isStopping = false;

  constructor(options: ServicesOptions) {
    this.#options = options;
  }

  get all(): readonly NamedService[] {
    return [...this.#created].map(([{ name, closesAfter = 'drain' }, created]) => {
      return {
        name,
        service: created.service,
        closesAfter: created.closesAfter ?? closesAfter,
        extraCloseMs: created.extraCloseMs?.() ?? 0,
      };
    });
  }

  get frontEnds(): readonly FrontEnd[] {
    return this.#frontEnds;
  }

  /** Creates all needed services before it starts the first, which may use the others through the hub. */
  async startBeforeListeners(
    node: OpenNode,
    config: BrokerConfig,
    source: SocketSource | undefined,
  ): Promise<void> {
    this.#node = node;
    this.#config = config;
    this.#source = source;
    const needed = this.#neededBy(config);
    for (const definition of needed) await this.#create(definition, config);
    for (const definition of needed)
      if (!definition.startsAfterListeners && !definition.startsLast) await this.#start(definition);
  }

  async startAfterListeners(): Promise<void> {
    for (const definition of this.#options.definitions) {
      const { topic, startsAfterListeners } = definition;
      if (startsAfterListeners && this.#created.has(definition)) await this.#start(definition);
      if (topic === undefined) continue;
      await openWithTopic(this.#node.hub, topic, async () => {
        if (!this.#isStopping) await this.#start(definition);
      });
    }
  }

  /** @throws BrokerError if the TLS files of an outgoing connection cannot be read */
  checkTlsClients(next: BrokerConfig): void {
    const clients = this.#options.definitions.flatMap((definition) => definition.tlsClients?.(next) ?? []);
    for (const { subject, tls } of clients) {
      try {
        if (tls !== undefined) readClientTlsFiles(tls);
      } catch (error) {
        throw new BrokerError('listen', `${subject}: ${(error as Error).message}`, error);
      }
    }
  }

  /** Starts the services that `next` needs. They get the running configuration, because the reload may still fail. */
  async startNeeded(next: BrokerConfig): Promise<void> {
    for (const definition of this.#neededBy(next)) await this.#start(definition);
  }

  /** Returns the function that completes the reload. @throws if a service refuses the configuration */
  prepare(next: BrokerConfig): () => Promise<void> {
    const steps = [...this.#created.values()].flatMap(({ prepare }) => prepare?.(next) ?? []);
    return async () => {
      for (const step of steps) await step();
    };
  }

  reconfigure(next: BrokerConfig): void {
    this.#config = next;
    for (const { reconfigure } of this.#created.values()) reconfigure?.(next);
  }

  collect(sink: MetricSink): void {
    for (const { service } of this.#created.values()) service.collect?.(sink);
  }

  /** Returns the front end for a listener, and creates it if needed. */
  async frontEndFor({ name, protocol }: ListenerConfig, config: BrokerConfig): Promise<FrontEnd> {
    const definition = this.#definitionOf(protocol);
    if (definition === undefined)
      throw new BrokerError('protocol', `listener "${name}": unknown protocol "${protocol}"`);
    const { service } = await this.#create(definition, config);
    this.#started.add(definition);
    return service as FrontEnd;
  }

  createdFrontEnd(protocol: string): FrontEnd | undefined {
    const definition = this.#definitionOf(protocol);
    return definition && (this.#created.get(definition)?.service as FrontEnd | undefined);
  }

  /** Prevents further services and listeners from opening. One that is still opening is closed as soon as it is open. */
  stopOpening(): void {
    this.#isStopping = true;
  }

  /** Closes a service that finished opening after shutdown began, which shutdown would miss. */
  async closeIfStopping(service: Service | undefined): Promise<void> {
    if (!this.#isStopping) return;
    await service?.close();
    this.throwIfStopping();
  }

  throwIfStopping(): void {
    if (this.#isStopping) throw new BrokerError('stopping', 'the hub is stopping');
  }

  #definitionOf(protocol: string): ServiceDefinition | undefined {
    return this.#options.definitions.find(({ protocols }) => protocols?.includes(protocol));
  }

  #neededBy(config: BrokerConfig): readonly ServiceDefinition[] {
    const { definitions, alwaysOpen } = this.#options;
    return definitions.filter(({ name, isNeeded }) => alwaysOpen.includes(name) || isNeeded?.(config));
  }

  async #start(definition: ServiceDefinition): Promise<void> {
    const { service } = await this.#create(definition, this.#config);
    if (this.#started.has(definition)) return;
    this.#started.add(definition);
    await service.start?.();
    await this.closeIfStopping(service);
  }

  #create(definition: ServiceDefinition, config: BrokerConfig): Promise<CreatedService> {
    let creation = this.#creations.get(definition);
    if (creation === undefined) {
      creation = this.#instantiate(definition, config);
      this.#creations.set(definition, creation);
      // A later reload may try again.
      creation.catch(() => this.#creations.delete(definition));
    }
    return creation;
  }

  async #instantiate(definition: ServiceDefinition, config: BrokerConfig): Promise<CreatedService> {
    const running = this.#config;
    const messaging = () => this.#frontEnds.find((frontEnd) => frontEnd.messaging !== undefined)?.messaging;
    const created = await definition.create({
      node: this.#node,
      hub: this.#node.hub,
      config,
      source: this.#source,
      messaging,
      admins: () => Object.assign({}, ...Array.from(this.#created.values(), ({ admins }) => admins)),
    });
    await this.closeIfStopping(created.service);
    if (this.#config !== running) created.reconfigure?.(this.#config);
    this.#created.set(definition, created);
    if (definition.protocols !== undefined) this.#frontEnds.push(created.service as FrontEnd);
    if (created.admins !== undefined) this.#options.onAdmins(created.admins);
    return created;
  }
}
