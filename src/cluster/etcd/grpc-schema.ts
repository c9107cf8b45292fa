// The parts of etcd's rpc.proto and kv.proto that the client uses. Keys and values are declared as `string` instead of
// `bytes`, and enums as `int32`; their wire formats are the same.
import { fromJSON, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';

/** Each field is a number and a type; `[]` marks a repeated field. */
const MESSAGES: Readonly<Record<string, Readonly<Record<string, readonly [number, string]>>>> = {
  Header: { revision: [3, 'int64'] },
  KeyValue: { key: [1, 'string'], modRevision: [3, 'int64'], value: [5, 'string'] },
  RangeRequest: {
    key: [1, 'string'],
    rangeEnd: [2, 'string'],
    limit: [3, 'int64'],
    revision: [4, 'int64'],
    keysOnly: [8, 'bool'],
    minModRevision: [10, 'int64'],
  },
  RangeResponse: { header: [1, 'Header'], kvs: [2, 'KeyValue[]'], more: [3, 'bool'], count: [4, 'int64'] },
  PutRequest: { key: [1, 'string'], value: [2, 'string'], lease: [3, 'int64'] },
  DeleteRequest: { key: [1, 'string'] },
  Compare: { target: [2, 'int32'], key: [3, 'string'], modRevision: [6, 'int64'] },
  RequestOp: { range: [1, 'RangeRequest'], put: [2, 'PutRequest'], deleteRange: [3, 'DeleteRequest'] },
  ResponseOp: { range: [1, 'RangeResponse'] },
  TxnRequest: { compare: [1, 'Compare[]'], success: [2, 'RequestOp[]'], failure: [3, 'RequestOp[]'] },
  TxnResponse: { header: [1, 'Header'], succeeded: [2, 'bool'], responses: [3, 'ResponseOp[]'] },
  WatchCreateRequest: { key: [1, 'string'], rangeEnd: [2, 'string'], startRevision: [3, 'int64'] },
  WatchRequest: { createRequest: [1, 'WatchCreateRequest'] },
  Event: { type: [1, 'int32'], kv: [2, 'KeyValue'] },
  WatchResponse: { canceled: [4, 'bool'], events: [11, 'Event[]'] },
  LeaseGrantRequest: { ttl: [1, 'int64'] },
  LeaseGrantResponse: { id: [2, 'int64'] },
  LeaseKeepAliveRequest: { id: [1, 'int64'] },
  LeaseKeepAliveResponse: { ttl: [3, 'int64'] },
  LeaseRevokeRequest: { id: [1, 'int64'] },
  LeaseRevokeResponse: { header: [1, 'Header'] },
  AuthenticateRequest: { name: [1, 'string'], password: [2, 'string'] },
  AuthenticateResponse: { token: [2, 'string'] },
};

export const COMPARE_MOD_REVISION = 2;
export const EVENT_DELETE = 1;

/** 64-bit integers are decoded as decimal strings. */
export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly modRevision: string;
}

export interface Responses {
  Range: { header: { revision: string }; kvs: KeyValue[]; more: boolean; count: string };
  Txn: { header: { revision: string }; succeeded: boolean; responses: { range: Responses['Range'] }[] };
  Watch: { canceled: boolean; events: { type: number; kv: KeyValue }[] };
  LeaseGrant: { id: string };
  LeaseKeepAlive: { ttl: string };
  LeaseRevoke: object;
  Authenticate: { token: string };
}

export type Method = keyof Responses;

const SERVICE_OF: Readonly<Record<Method, string>> = {
  Range: 'KV',
  Txn: 'KV',
  Watch: 'Watch',
  LeaseGrant: 'Lease',
  LeaseKeepAlive: 'Lease',
  LeaseRevoke: 'Lease',
  Authenticate: 'Auth',
};

const CODECS = compileCodecs();

export function methodDefinition<Name extends Method>(name: Name): MethodDefinition<object, Responses[Name]> {
  // The codecs are built at run time, so their response types cannot be inferred.
  const codec = CODECS[name] as MethodDefinition<object, Responses[Name]>;
  return { ...codec, path: `/etcdserverpb.${SERVICE_OF[name]}/${name}` };
}

function compileCodecs(): ServiceDefinition {
  const messages = mapValues(MESSAGES, (fields) => ({
    fields: mapValues(fields, ([id, type]) =>
      type.endsWith('[]') ? { id, type: type.slice(0, -2), rule: 'repeated' } : { id, type },
    ),
  }));
  const methods = mapValues(SERVICE_OF, (_, name) => ({
    requestType: `${name}Request`,
    responseType: `${name}Response`,
    comment: '',
  }));
  const definitions = fromJSON(
    { nested: { ...messages, Etcd: { methods } } },
    { longs: String, defaults: true },
  );
  return definitions['Etcd'] as ServiceDefinition;
}

function mapValues<From, To>(record: Readonly<Record<string, From>>, map: (value: From, key: string) => To) {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value, key)]));
}
