// Opens the TCP, TLS or WebSocket stream to a bridge's remote broker.
import { once } from 'node:events';
import { connect as connectTcp, isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import {
  type ConnectionOptions,
  checkServerIdentity,
  connect as connectTls,
  type PeerCertificate,
} from 'node:tls';
import { connectAttempts } from '../../net/connect-attempts.ts';
import { readClientTlsFiles } from '../../net/tls-files.ts';
import { webSocketLibrary } from '../../net/websocket/library.ts';
import { WebSocketStream } from '../../net/websocket/stream.ts';
import type { BridgeOptions } from '../../port/index.ts';
import { REMAINING_LENGTH_MAX } from '../wire/packets/publish.ts';

interface RemoteSocket {
  readonly stream: Duplex;
  /** Resolves when the stream can be written to. */
  readonly opened: Promise<unknown>;
}

/**
 * @param onPartialData called for the bytes of a WebSocket, whose stream yields only complete messages
 * @throws TlsFileError
 */
export function openRemoteSocket({ url, tls }: BridgeOptions, onPartialData: () => void): RemoteSocket {
  const { protocol, hostname, port } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, '');
  const isSecure = protocol === 'mqtts:' || protocol === 'wss:';
  const secureOptions = isSecure ? tlsOptions(tls, host) : {};
  if (protocol.startsWith('ws')) {
    const options = { perMessageDeflate: false, maxPayload: REMAINING_LENGTH_MAX + 5, ...connectAttempts() };
    const { WebSocket } = webSocketLibrary().ws;
    // The types of `ws` omit most of the TLS options that it passes on.
    const webSocket = new WebSocket(url, 'mqtt', { ...(secureOptions as object), ...options });
    webSocket.once('upgrade', ({ socket }) => webSocket.once('open', () => socket.on('data', onPartialData)));
    return { stream: new WebSocketStream(webSocket), opened: once(webSocket, 'open') };
  }
  const address = { host, port: Number(port || (isSecure ? 8883 : 1883)), ...connectAttempts() };
  const stream = isSecure ? connectTls({ ...address, ...secureOptions }) : connectTcp(address);
  return { stream: stream.setNoDelay(), opened: once(stream, isSecure ? 'secureConnect' : 'connect') };
}

function tlsOptions(tls: BridgeOptions['tls'], host: string): ConnectionOptions {
  const { serverName, alpn } = tls;
  // SNI cannot carry an IP address (RFC 6066, section 3).
  const servername = [serverName, host].find((name) => name !== undefined && isIP(name) === 0);
  return {
    ...readClientTlsFiles(tls),
    rejectUnauthorized: true,
    ...(servername !== undefined && { servername }),
    ...(alpn !== undefined && { ALPNProtocols: [alpn] }),
    ...(serverName !== undefined && {
      checkServerIdentity: (_host, certificate) => checkServerName(serverName, certificate),
    }),
  };
}

/**
 * Node never compares an IP address with the common name. As with DNS names, the common name counts only if the
 * certificate has no alternative name of the same type (RFC 6125, section 6.4.4). The chain is already verified.
 */
function checkServerName(name: string, certificate: PeerCertificate): Error | undefined {
  const isCommonName = isIP(name) !== 0 && [certificate.subject?.CN].flat().includes(name);
  if (isCommonName && !certificate.subjectaltname?.includes('IP Address:')) return undefined;
  return checkServerIdentity(name, certificate);
}
