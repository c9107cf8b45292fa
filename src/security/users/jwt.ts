// Verifies JSON Web Tokens (RFC 7519) against the configured issuer, audience and keys.
import { customerNameProblem } from '../../../protocols/access/customers.ts';
import type { JwtConfig } from '../../config/users.ts';
import type { JwtKeys, SigningKey } from './jwt-keys.ts';

const TOKEN_LENGTH_MAX = 16 * 1024;
/** Asymmetric only, so that a public key can never serve as an HMAC secret. */
const ALGORITHMS = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');

export interface VerifiedJwt {
  readonly user: string;
  readonly expiresAtMs: number;
  /** False once the signing key leaves the key set, or the configured issuer, audience or claims change. */
  isTrusted(): boolean;
}

/** Returns the keys that may have signed the token, or undefined if it is malformed. */
export async function findSigningKeys(
  token: string,
  keySet: JwtKeys,
): Promise<[string, SigningKey][] | undefined> {
  if (token.length > TOKEN_LENGTH_MAX) return undefined;
  const { decodeProtectedHeader } = await import('jose');
  let kid: string | undefined;
  try {
    kid = decodeProtectedHeader(token).kid;
  } catch {
    return undefined;
  }
  const matching = () => [...keySet.keys].filter(([, key]) => kid === undefined || key.kid === kid);
  if (matching().length === 0) await keySet.refreshOnDemand();
  return matching();
}

/** Returns a reason for the audit log if the token is rejected. */
export async function verifyJwt(
  token: string,
  candidates: readonly [string, SigningKey][],
  keySet: JwtKeys,
  nowMs: number,
): Promise<VerifiedJwt | string> {
  const { jwtVerify, errors } = await import('jose');
  const { config } = keySet;
  if (config === undefined) return 'not-configured';
  for (const [id, key] of candidates) {
    try {
      const { payload } = await jwtVerify(token, key.resolve, {
        algorithms: ALGORITHMS,
        issuer: config.issuer,
        requiredClaims: ['exp'],
        currentDate: new Date(nowMs),
        clockTolerance: config.clockToleranceMs / 1000,
      });
      if (![payload[config.audienceClaim]].flat().includes(config.audience))
        return `claim-${config.audienceClaim}`;
      const user = payload[config.userClaim];
      if (typeof user !== 'string') return `claim-${config.userClaim}`;
      const members =
        config.customerClaim === undefined ? [] : membersOf(claimAt(payload, config.customerClaim));
      if (members.length > 1) return `claim-${config.customerClaim}-has-several`;
      const [claimed] = members;
      const customer = Number.isSafeInteger(claimed) ? String(claimed) : claimed;
      if (customer !== undefined) {
        if (typeof customer !== 'string' || customerNameProblem(customer) !== undefined)
          return `claim-${config.customerClaim}`;
        if (user === '') return `claim-${config.userClaim}`;
      } else if (config.customerClaim !== undefined && user.includes('/')) {
        // The name would pass for that of a customer's user.
        return `claim-${config.userClaim}`;
      }
      // The tolerance is for `nbf` only: a login must not outlive its token.
      const expiresAtMs = Math.min(Math.floor(payload.exp! * 1000), Number.MAX_SAFE_INTEGER);
      return {
        user: customer === undefined ? user : `${customer}/${user}`,
        expiresAtMs,
        isTrusted: () => keySet.keys.has(id) && acceptsSameClaims(config, keySet.config),
      };
    } catch (error) {
      if (error instanceof errors.JWTExpired) return 'expired';
      if (error instanceof errors.JWTClaimValidationFailed) return `claim-${error.claim}`;
    }
  }
  return candidates.length === 0 ? 'unknown-key' : 'signature';
}

/** Follows a dotted path. At each level, the longest name wins, so a claim's own name may have dots. */
function claimAt(claims: unknown, path: string): unknown {
  if (!isObject(claims)) return undefined;
  if (Object.hasOwn(claims, path)) return claims[path];
  for (let dot = path.lastIndexOf('.'); dot > 0; dot = path.lastIndexOf('.', dot - 1))
    if (Object.hasOwn(claims, path.slice(0, dot)))
      return claimAt(claims[path.slice(0, dot)], path.slice(dot + 1));
  return undefined;
}

/**
 * Providers list memberships as `["acme"]`, or as `{"acme": {…}}`. The key of `{"customer": "acme"}` is no member,
 * because every user would share it.
 */
function membersOf(claim: unknown): readonly unknown[] {
  if (Array.isArray(claim)) return claim;
  return isObject(claim) && Object.values(claim).every(isObject) ? Object.keys(claim) : [claim];
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function acceptsSameClaims(before: JwtConfig, after: JwtConfig | undefined): boolean {
  return (
    before.issuer === after?.issuer &&
    before.audience === after.audience &&
    before.audienceClaim === after.audienceClaim &&
    before.userClaim === after.userClaim &&
    before.customerClaim === after.customerClaim
  );
}
