// Temporary credentials from AWS's own provider chain, which caches them and renews them before they expire.
import type { defaultProvider } from '@aws-sdk/credential-provider-node';
import type aws4 from 'aws4';
import { TargetError } from './target.ts';

/** The chain ends with this message, and only logs why each of its sources failed. */
const CHAIN_END = 'Could not load credentials from any providers';
const SOURCE_FAILURE = /^@smithy\/property-provider -> (.*)/;
const SERVICES = [
  ['remoteProvider::fromHttp', "the container's credential service failed"],
  ['remoteProvider::fromInstanceMetadata', 'the EC2 instance service does not answer, or has no role'],
] as const;
/** As long as a secret access key. */
const TOKEN = /[\w+/=-]{40,}/g;

export class AwsRole {
  readonly #region: string;
  readonly #timeoutMs: number;
  #provider: Promise<ReturnType<typeof defaultProvider>> | undefined;
  /** The last service that the chain has asked, and the last failure that it has logged. */
  #service: string | undefined;
  #failure: string | undefined;

  /** @param region that of the token service, unless `AWS_REGION` is set */
  constructor(region: string, timeoutMs: number) {
    this.#region = process.env['AWS_REGION'] || region;
    this.#timeoutMs = timeoutMs;
  }

  /** @throws TargetError unavailable, or the signal's reason */
  async credentials(signal: AbortSignal | undefined): Promise<aws4.Credentials> {
    const { promise: ended, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(
      () => reject(new Error(`no answer within ${this.#timeoutMs} ms`)),
      this.#timeoutMs,
    );
    signal?.addEventListener('abort', reject);
    try {
      this.#provider ??= this.#createProvider();
      const credentials = this.#provider.then((provider) => provider());
      const { accessKeyId, secretAccessKey, sessionToken } = await Promise.race([credentials, ended]);
      return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    } catch (error) {
      signal?.throwIfAborted();
      this.forget();
      throw new TargetError(
        'unavailable',
        `cannot get credentials from AWS: ${this.#causeOf(error as Error)}`,
      );
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', reject);
    }
  }

  /** After a failed renewal, a provider returns its expired credentials for minutes. A new one asks again, or throws. */
  forget(): void {
    this.#provider = undefined;
  }

  async #createProvider(): Promise<ReturnType<typeof defaultProvider>> {
    const { defaultProvider } = await import('@aws-sdk/credential-provider-node');
    this.#service = this.#failure = undefined;
    const ignore = (): void => {};
    const requestHandler = { requestTimeout: this.#timeoutMs, throwOnRequestTimeout: true };
    return defaultProvider({
      maxRetries: 1,
      clientConfig: { region: this.#region, requestHandler },
      logger: { debug: (line) => this.#note(String(line)), info: ignore, warn: ignore, error: ignore },
    });
  }

  #note(line: string): void {
    if (line.includes(CHAIN_END)) return;
    const [, service] = SERVICES.find(([step]) => line.includes(step)) ?? [];
    if (service !== undefined) [this.#service, this.#failure] = [service, undefined];
    this.#failure = SOURCE_FAILURE.exec(line)?.[1] ?? this.#failure;
  }

  /** A parser's error quotes the answer, and the further lines of a command's error are its output. */
  #causeOf(error: Error): string {
    if (error instanceof SyntaxError) return 'the answer is not JSON';
    const causes = error.message.includes(CHAIN_END)
      ? [this.#service ?? 'no role or keys were found', this.#failure]
      : [error.name === 'Error' ? undefined : error.name, error.message.split('\n')[0]];
    return causes.filter(Boolean).join(': ').replace(TOKEN, '***');
  }
}
