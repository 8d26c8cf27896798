/** How a connection is secured: which CAs count, and what the certificate of a gateway must name. */

import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { createSecureContext, type PeerCertificate } from 'node:tls';
import { credentials, type ChannelCredentials, type ChannelOptions, type VerifyOptions } from '@grpc/grpc-js';

/** False for plain text, true for TLS with the CAs of Node.js, or the CAs as PEM. */
export type Tls = boolean | Buffer;

// TLS allows no IP address as the name of a server (RFC 6066, 3). gRPC always sends a name, and would take the address,
// which Node.js refuses from version 25 on.
const NO_SERVER_NAME = 'ip-address.invalid';

const CERTIFICATE = /-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----/g;
// What `openssl x509 -addtrust serverAuth` appends to a certificate.
const TRUSTED_FOR_SERVERS = Buffer.from('300c300a06082b06010505070301', 'hex');

/** Returns what gRPC needs to connect to `address`, which is host:port. */
export function secure(address: string, tls: Tls): [ChannelCredentials, ChannelOptions] {
  if (tls === false) return [credentials.createInsecure(), {}];
  const host = address.replace(/^\[|\]?:\d+$/g, '');
  if (!isIP(host)) return [withCas(tls), {}];
  const checkServerIdentity = (_: string, { raw, subjectaltname }: PeerCertificate) =>
    new X509Certificate(raw).checkIP(host) ? undefined : new Error(`its certificate is for ${subjectaltname}, and not for ${host}`);
  return [withCas(tls, { checkServerIdentity }), { 'grpc.ssl_target_name_override': NO_SERVER_NAME }];
}

/** As at the nodes, every certificate in `cas` is trusted, also if it is not a root: a cluster's CA may be an intermediate one. */
function withCas(cas: true | Buffer, checks?: VerifyOptions): ChannelCredentials {
  if (cas === true) return credentials.createSsl(null, null, null, checks);
  const options = { ca: markAsTrusted(cas), allowPartialTrustChain: true, ciphers: process.env['GRPC_SSL_CIPHER_SUITES'] };
  return credentials.createFromSecureContext(createSecureContext(options), checks);
}

/**
 * Node.js 18 lacks `allowPartialTrustChain`, and trusts an intermediate CA only with this mark. The original file is
 * appended, in case it holds anything else.
 */
function markAsTrusted(pem: Buffer): Buffer {
  const marked = [...pem.toString().matchAll(CERTIFICATE)].map(([, base64]) => {
    const body = Buffer.concat([Buffer.from(base64!, 'base64'), TRUSTED_FOR_SERVERS]).toString('base64');
    return `-----BEGIN TRUSTED CERTIFICATE-----\n${body.match(/.{1,64}/g)!.join('\n')}\n-----END TRUSTED CERTIFICATE-----\n`;
  });
  return Buffer.concat([Buffer.from(marked.join('')), pem]);
}
