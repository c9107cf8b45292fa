// A preload that removes the private fields that POLYLOG_TEST_MISSING lists, separated by commas. Node's own code still
// needs most of them, so they are hidden only from other callers.
const { Server, Socket } = require('node:net');
const { createSecureContext } = require('node:tls');

function isCalledByNode(getter) {
  const { prepareStackTrace, stackTraceLimit } = Error;
  Object.assign(Error, { prepareStackTrace: (_error, frames) => frames, stackTraceLimit: 1 });
  const trace = {};
  Error.captureStackTrace(trace, getter);
  const file = trace.stack[0]?.getFileName();
  Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  return !file || file.startsWith('node:');
}

/** Hides a field that Node assigns to each instance. */
function hide(prototype, name) {
  const stored = Symbol();
  function get() {
    return isCalledByNode(get) ? this[stored] : undefined;
  }
  function set(value) {
    this[stored] = value;
  }
  Object.defineProperty(prototype, name, { get, set });
}

const remove = (object, name) => Object.defineProperty(object, name, { value: undefined });
const tcpPrototype = () => process.binding('tcp_wrap').TCP.prototype;

const REMOVALS = {
  'SecureContext.enableTicketKeyCallback': () =>
    remove(Object.getPrototypeOf(createSecureContext().context), 'enableTicketKeyCallback'),
  'Server._sharedCreds': () => hide(Server.prototype, '_sharedCreds'),
  'TLSSocket._parent': () => hide(Socket.prototype, '_parent'),
  'Socket._readableState': () => hide(Socket.prototype, '_readableState'),
  'Socket.server': () => hide(Socket.prototype, 'server'),
  'Server._handle': () => hide(Server.prototype, '_handle'),
  'Socket._handle.fd': () => remove(tcpPrototype(), 'fd'),
  'Socket._handle.useUserBuffer': () => remove(tcpPrototype(), 'useUserBuffer'),
  'Socket[kBuffer]': () => {
    const { getOwnPropertySymbols } = Object;
    Object.getOwnPropertySymbols = (object) =>
      getOwnPropertySymbols(object).filter(({ description }) => !description?.startsWith('kBuffer'));
  },
  'Buffer[Symbol.species]': () => delete Buffer[Symbol.species],
};

for (const field of process.env.POLYLOG_TEST_MISSING.split(',').filter(Boolean)) REMOVALS[field]();
