// This build of msgpackr works under a CSP without `unsafe-eval`. It ships without types.
declare module 'msgpackr/unpack-no-eval' {
  export { Unpackr } from 'msgpackr';
}
