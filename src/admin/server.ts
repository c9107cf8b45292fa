// Builds the admin API's fastify server, without binding it. This module holds the heavy imports and is loaded lazily.

import type { Socket } from 'node:net';
import fastify, { type FastifyReply, type FastifyRequest } from 'fastify';
import type { ZodTypeProvider } from 'fastify-type-provider-zod';
import { anonymousPrincipal } from '../../protocols/access/principals.ts';
import type { Peer } from '../../protocols/net/listener.ts';
import type { Logger } from '../../protocols/port/index.ts';
import { assertNotFreed, CHECKS_BUFFERS, freeIfLarge } from '../../storage/base/free-buffer.ts';
import type { ListenerConfig } from '../config/broker-config.ts';
import type { SeriesEngine } from '../series/engine.ts';
import { HttpAuthenticator } from './auth/authenticator.ts';
import { checkAnonymousWrite, checkSameOrigin } from './auth/browser.ts';
import { answerPreflight, checkListedOrigin, grantOrigin, isPreflight } from './auth/cors.ts';
import { admitRequest, challenges } from './auth/guard.ts';
import { authRoutes } from './auth/routes.ts';
import type { ClusterRouter } from './cluster/router.ts';
import type { CommandWriter } from './commands/command-writer.ts';
import { groupCommandRoutes } from './commands/group-routes.ts';
import { commandRoutes } from './commands/routes.ts';
import { customerRoutes } from './customers/routes.ts';
import { dashboardRoutes } from './dashboard/routes.ts';
import { delayedRoutes } from './delayed/routes.ts';
import { erasureRoutes } from './devices/erasure-routes.ts';
import { deviceMessagesRoute } from './devices/messages-route.ts';
import { groupOffsetRoutes } from './groups/offset-routes.ts';
import { groupRoutes } from './groups/routes.ts';
import { auditRoute } from './http/audit.ts';
import { decodeBody } from './http/body-text.ts';
import { type HttpCounters, measureRequests } from './http/counters.ts';
import { AdminError, errorBody, parserError, toAdminError } from './http/errors.ts';
import { enforceFairUse } from './http/fair-use.ts';
import { clientAddress } from './http/forwarded-for.ts';
import { isHostAllowed } from './http/host-allowlist.ts';
import { compileWithZod, type HttpServer } from './http/http-server.ts';
import { JSON_VALUE_BYTES, requireJsonWithinLimits } from './http/json-limits.ts';
import { closeQueuedResponses } from './http/pipelining.ts';
import type { ProcessControls } from './http/process-controls.ts';
import type { RequestLimits } from './http/request-limits.ts';
import { memoryOf } from './http/request-memory.ts';
import { RouteMethods } from './http/route-methods.ts';
import type { AdminTarget } from './http/target.ts';
import { consumerRoutes } from './monitoring/consumer-routes.ts';
import type { History } from './monitoring/history.ts';
import { overviewRoutes } from './monitoring/overview-routes.ts';
import { mqttBridgeRoutes } from './mqtt/bridges.ts';
import { mqttClientRoutes } from './mqtt/clients.ts';
import { deviceCancelRoute } from './mqtt/device-cancel.ts';
import { mqttDeviceRoutes } from './mqtt/devices.ts';
import { lastValuesRoute } from './mqtt/last-values.ts';
import { mappingRoutes } from './mqtt/mappings.ts';
import { mqttPublishRoutes } from './mqtt/publish.ts';
import { recordFormsRoute } from './mqtt/record-forms.ts';
import { mqttRetainedRoutes } from './mqtt/retained.ts';
import { mqttSessionRoutes } from './mqtt/sessions.ts';
import { mqttSubscriptionRoutes } from './mqtt/subscriptions.ts';
import { topicTreeRoute } from './mqtt/topic-tree.ts';
import { backupRoute } from './node/backup.ts';
import { backupStatusRoute } from './node/backup-status.ts';
import { clockRoutes } from './node/clock.ts';
import { clusterRoutes } from './node/cluster.ts';
import { configRoutes } from './node/config.ts';
import { healthRoutes } from './node/health.ts';
import { infoRoutes } from './node/info.ts';
import type { LazyMetrics } from './node/lazy-metrics.ts';
import { loggerRoutes } from './node/loggers.ts';
import { metricsRoutes } from './node/metrics.ts';
import { operationRoutes } from './node/operations.ts';
import { replicaRoutes } from './node/replicas.ts';
import { scrubRoutes } from './node/scrub.ts';
import { volumeRoutes } from './node/volumes.ts';
import { openApiRoute } from './openapi/routes.ts';
import { prometheusErrorBody, prometheusRoutes } from './prometheus/routes.ts';
import { queueRoutes } from './queues/routes.ts';
import { recordRoute } from './records/get-route.ts';
import { recordRoutes } from './records/list-route.ts';
import { produceRoutes } from './records/produce-route.ts';
import { errorBodyForBothApis, registryErrorBody, schemaRegistryRoutes } from './schemas/routes.ts';
import { awaitLedger } from './security/backed-up.ts';
import { deviceLoginRoutes } from './security/device-logins.ts';
import { quotaRoutes } from './security/quotas.ts';
import { ruleRoutes } from './security/rules.ts';
import { userRoutes } from './security/users.ts';
import { seriesRoute } from './series/route.ts';
import { sinkGivenUpRoutes } from './sinks/given-up-routes.ts';
import { sinkRoutes } from './sinks/routes.ts';
import { tailRoute } from './tail/routes.ts';
import { topicOffsetRoutes } from './topics/offset-routes.ts';
import { topicPartitionRoutes } from './topics/partition-routes.ts';
import { retentionPreviewRoute } from './topics/retention-route.ts';
import { topicRoutes } from './topics/routes.ts';
import { validationRoutes } from './topics/validation-routes.ts';
import { transactionRoutes } from './transactions/routes.ts';

export interface HttpServerOptions {
  readonly target: AdminTarget;
  readonly version: string;
  /** Returns the listener's current configuration. */
  readonly listener: () => ListenerConfig;
  /** The client of each connection, as the network layer identified it. */
  readonly peers: WeakMap<Socket, Peer>;
  readonly log: Logger;
  readonly metrics: LazyMetrics;
  readonly counters: HttpCounters;
  readonly history: History;
  readonly limits: RequestLimits;
  readonly series: SeriesEngine;
  readonly commands: CommandWriter;
  readonly operations?: ProcessControls;
  /** Undefined on a single node. */
  readonly router?: ClusterRouter | undefined;
}

/** The default body limit, which also applies to GET. */
const BODY_BYTES_MAX = 64 * 1024;
/** Limits the request line and headers. Fits the longest Kafka group ID, percent-encoded. */
const HEADER_BYTES_MAX = 128 * 1024;
const REQUEST_TIMEOUT_MS = 30_000;
const IDLE_TIMEOUT_MS = 75_000;

export async function buildHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  const server = fastify({
    ...compileWithZod,
    logger: false as const,
    bodyLimit: BODY_BYTES_MAX,
    requestTimeout: REQUEST_TIMEOUT_MS,
    keepAliveTimeout: IDLE_TIMEOUT_MS,
    http: { maxHeaderSize: HEADER_BYTES_MAX, headersTimeout: REQUEST_TIMEOUT_MS },
    routerOptions: { maxParamLength: HEADER_BYTES_MAX },
    forceCloseConnections: 'idle',
    // These errors precede every hook.
    frameworkErrors: (error, request, reply) =>
      grantOrigin(request, reply, options.listener()) && isPreflight(request)
        ? answerPreflight(reply)
        : sendError(options.log, error, request, reply),
    clientErrorHandler: (error, socket) => {
      if (!socket.writable) return;
      const rejection = parserError(error.code);
      const body = JSON.stringify(errorBodyForBothApis(rejection));
      const head = `HTTP/1.1 ${rejection.status} ${rejection.code}\r\nContent-Type: application/json; charset=utf-8\r\n`;
      socket.end(`${head}Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`);
    },
  }).withTypeProvider<ZodTypeProvider>();

  const auth = new HttpAuthenticator(options.target.hub, options.listener);
  server.setErrorHandler((error, request, reply) => {
    if (error instanceof AdminError && error.code === 'unauthorized')
      reply.header('www-authenticate', challenges(auth, request));
    return sendError(options.log, error, request, reply);
  });
  const routeMethods = new RouteMethods();
  guardEveryRequest(server, options, auth, routeMethods);
  enforceFairUse(server, options.target.hub, (socket) => ({
    listener: options.listener().name,
    remote: options.peers.get(socket)?.remoteAddress,
  }));
  closeQueuedResponses(server.server);
  addBodyParsers(server);
  measureRequests(server, options.counters);
  trackRoutes(server, routeMethods);
  server.addHook('onRoute', (route) => {
    options.router?.adopt(route);
    auditRoute(route, options.log);
    awaitLedger(route, options.target);
  });
  addRoutes(server, options, auth);
  dashboardRoutes(server);
  schemaRegistryRoutes(server, options.target);
  prometheusRoutes(server, options);
  server.setNotFoundHandler({ preHandler: [] }, (request) => {
    const hint = 'see /api/v1/openapi.json for the available routes';
    throw new AdminError('not_found', `no route matches ${displayPath(request)}`, { hint });
  });
  await server.ready();
  return server;
}

function addRoutes(server: HttpServer, options: HttpServerOptions, auth: HttpAuthenticator): void {
  const { target, version, limits, operations = {} } = options;
  healthRoutes(server, target, auth);
  authRoutes(server, target, auth);
  userRoutes(server, target);
  deviceLoginRoutes(server, target);
  erasureRoutes(server, target);
  customerRoutes(server, target);
  ruleRoutes(server, target);
  quotaRoutes(server, target);
  infoRoutes(server, target, version, operations.isDemo === true);
  scrubRoutes(server, target);
  backupStatusRoute(server, target);
  clockRoutes(server, target);
  volumeRoutes(server, target);
  clusterRoutes(server, target.hub, version);
  replicaRoutes(server, target.hub);
  overviewRoutes(server, target, options.history, operations);
  operationRoutes(server, target.hub);
  metricsRoutes(server, target, options.metrics);
  configRoutes(server, target, operations);
  backupRoute(server, target, auth);
  loggerRoutes(server, target, operations);
  topicRoutes(server, target);
  validationRoutes(server, target);
  topicOffsetRoutes(server, target);
  retentionPreviewRoute(server, target);
  topicPartitionRoutes(server, target);
  recordRoutes(server, target, limits, auth);
  produceRoutes(server, target);
  recordRoute(server, target, limits);
  recordFormsRoute(server, target, limits);
  tailRoute(server, target, limits, auth);
  consumerRoutes(server, target, options.history);
  groupRoutes(server, target);
  groupOffsetRoutes(server, target);
  transactionRoutes(server, target);
  queueRoutes(server, target);
  mqttClientRoutes(server, target);
  mqttDeviceRoutes(server, target);
  deviceMessagesRoute(server, target, limits);
  deviceCancelRoute(server, target);
  commandRoutes(server, options, auth);
  groupCommandRoutes(server, target, limits);
  mqttSessionRoutes(server, target);
  mqttSubscriptionRoutes(server, target);
  mqttBridgeRoutes(server, target);
  topicTreeRoute(server, target, limits);
  seriesRoute(server, options);
  lastValuesRoute(server, target, limits);
  mqttRetainedRoutes(server, target, limits);
  mqttPublishRoutes(server, target);
  mappingRoutes(server, target);
  sinkRoutes(server, target);
  sinkGivenUpRoutes(server, target);
  delayedRoutes(server, target);
  openApiRoute(server, version, (documentServer) => addRoutes(documentServer, options, auth));
}

function guardEveryRequest(
  server: HttpServer,
  options: HttpServerOptions,
  auth: HttpAuthenticator,
  routeMethods: RouteMethods,
): void {
  const { target } = options;
  // Declaring the properties gives all requests the same hidden class.
  server.decorateRequest('principal');
  server.decorateRequest('caller');
  server.decorateRequest('certificateName');
  server.decorateRequest('certificateSubject');
  server.addHook('onRequest', async (request, reply) => {
    const listener = options.listener();
    const peer = options.peers.get(request.socket)!;
    const address = clientAddress(
      peer.remoteAddress,
      request.headers['x-forwarded-for'],
      listener.forwardingProxies,
    );
    request.principal = anonymousPrincipal(listener.name, address);
    request.certificateName = peer.certificateName;
    request.certificateSubject = peer.certificateSubject;
    reply.header('cache-control', 'no-store').header('x-content-type-options', 'nosniff');
    const isListedOrigin = grantOrigin(request, reply, listener);
    checkBodySize(request, reply);
    if (isListedOrigin && isPreflight(request)) return answerPreflight(reply);
    checkSingleHost(request, reply);
    if (!isHostAllowed(request.headers.host, listener)) throw hostNotAllowedError(request, listener.name);
    const { config } = request.routeOptions;
    const role = config.isOpen?.() ? 'anyone' : (config.role ?? 'user');
    try {
      if (isListedOrigin) checkListedOrigin(request, listener);
      else checkSameOrigin(request);
      await admitRequest(target.hub, auth, request, role);
      if (role !== 'anyone' && request.caller === undefined) checkAnonymousWrite(request, listener);
      const refusal = role === 'anyone' ? undefined : peer.slot?.claim(target.hub.quotas, request.principal);
      if (refusal !== undefined) {
        options.counters.connectionsRefused++;
        throw new AdminError('too_many_requests', refusal);
      }
    } catch (error) {
      // Keeping the connection open would require draining the body.
      reply.header('connection', 'close');
      throw error;
    }
    if (request.is404) checkMethod(request, reply, routeMethods);
  });
  // Checks the caller again, because its credential or role may have been revoked during a slow upload.
  server.addHook('preValidation', async (request) => {
    if (request.body !== undefined)
      await admitRequest(target.hub, auth, request, request.routeOptions.config.role ?? 'user');
  });
  // A handler can still refuse the request, so only its status shows that a device's new password works.
  server.addHook('onSend', ({ caller }, { statusCode }, payload, done) => {
    if (statusCode < 400) caller?.login.onAccepted?.();
    if (CHECKS_BUFFERS && payload instanceof Uint8Array) assertNotFreed(payload);
    done(null, payload);
  });
}

/** Node uses the first Host header, but a proxy may have checked another (RFC 9112 §3.2). */
function checkSingleHost({ raw: { rawHeaders } }: FastifyRequest, reply: FastifyReply): void {
  const hosts = rawHeaders.filter((name, index) => index % 2 === 0 && name.toLowerCase() === 'host');
  if (hosts.length < 2) return;
  reply.header('connection', 'close');
  throw new AdminError('invalid_request', 'duplicate Host header', { field: 'host' });
}

function hostNotAllowedError({ headers }: FastifyRequest, listener: string): AdminError {
  return new AdminError(
    'misdirected_request',
    `Host "${String(headers.host).slice(0, 200)}" is not allowed`,
    {
      hint: `use 127.0.0.1 or localhost, or add the name to \`hosts\` of [[listener]] "${listener}"`,
    },
  );
}

/** Enforces the body limit for every method. fastify does not check it for GET, whose body it never reads. */
function checkBodySize(request: FastifyRequest, reply: FastifyReply): void {
  const { 'content-length': length, 'transfer-encoding': encoding } = request.headers;
  const isChunked = encoding !== undefined;
  const isTooLarge = Number(length ?? 0) > (request.routeOptions.bodyLimit ?? BODY_BYTES_MAX);
  // Closes the connection instead of draining an unread body.
  if (isChunked || isTooLarge) reply.header('connection', 'close');
  if (isTooLarge) throw new AdminError('payload_too_large', 'the request body is too large');
}

/** Parses JSON bodies. `rawBody` routes receive the bytes instead, and also accept NDJSON. */
function addBodyParsers(server: HttpServer): void {
  const parseJson = server.getDefaultJsonParser('error', 'error');
  server.removeContentTypeParser(['application/json', 'text/plain']);
  server.addContentTypeParser('application/json', { parseAs: 'buffer' }, (request, body: Buffer, done) => {
    if (request.routeOptions.config.rawBody === true) return done(null, body);
    let text: string;
    try {
      text = decodeBody(body);
      const values = requireJsonWithinLimits(text, 'body');
      memoryOf(request).hold('body', 2 * body.length + values * JSON_VALUE_BYTES);
      freeIfLarge(body);
    } catch (error) {
      return done(error as AdminError);
    }
    parseJson(request, text, done);
  });
  server.addContentTypeParser('application/x-ndjson', { parseAs: 'buffer' }, (request, body, done) => {
    if (request.routeOptions.config.rawBody === true) done(null, body);
    else done(new AdminError('unsupported_media_type', 'the body must be JSON'));
  });
}

/** Records each route's methods. A route without a role throws, so that none is left unprotected. */
function trackRoutes(server: HttpServer, routeMethods: RouteMethods): void {
  server.addHook('onRoute', (route) => {
    if (route.config?.role === undefined) throw new TypeError(`route ${route.url} declares no role`);
    routeMethods.add(route.url, [route.method].flat());
  });
}

/** Responds with 405, before reading the body, if the path exists for other methods. */
function checkMethod(request: FastifyRequest, reply: FastifyReply, routeMethods: RouteMethods): void {
  const path = displayPath(request);
  const methods = routeMethods.allowedMethods(request.url.split('?', 1)[0]!);
  if (methods.length === 0) return;
  const allowedMethods = methods.join(', ');
  reply.header('allow', allowedMethods).header('connection', 'close');
  throw new AdminError('method_not_allowed', `${request.method} is not allowed for ${path}`, {
    hint: `allowed methods: ${allowedMethods}`,
  });
}

function sendError(log: Logger, error: unknown, request: FastifyRequest, reply: FastifyReply): FastifyReply {
  const expectedError = toAdminError(error);
  if (!expectedError || expectedError.code === 'storage') {
    log.error('admin-request-failed', { method: request.method, route: request.routeOptions?.url, error });
  }
  const adminError = expectedError ?? new AdminError('internal', "internal error; see the hub's log");
  if (adminError.status === 429) reply.header('retry-after', adminError.retryAfterSeconds);
  const bodyOf = request.is404 && adminError.status !== 405 ? errorBodyForBothApis : errorBody;
  return reply
    .code(adminError.status)
    .type('application/json; charset=utf-8')
    .serializer(JSON.stringify)
    .send(
      registryErrorBody(request.url, adminError) ??
        prometheusErrorBody(request.url, adminError) ??
        bodyOf(adminError),
    );
}

function displayPath(request: { readonly url: string }): string {
  const path = request.url.split('?', 1)[0]!;
  return path.length > 200 ? `${path.slice(0, 197)}...` : path;
}
