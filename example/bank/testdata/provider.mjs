// An identity provider for TestOIDCGuide. Usage: node provider.mjs MODULES PORT KEY_FILE TOKEN_SECONDS
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';

const [modules, port, keyFile, seconds] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(`${modules}/`).resolve('oidc-provider'));

if (!existsSync(keyFile)) {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048, privateKeyEncoding: { format: 'jwk' } });
  writeFileSync(keyFile, JSON.stringify(privateKey));
}

new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys: [JSON.parse(readFileSync(keyFile))] },
  clients: [{ client_id: 'ops', client_secret: 'secret', grant_types: ['client_credentials'], response_types: [] }],
  ttl: { ClientCredentials: Number(seconds) },
  // The unmapped group brings tokens close to the size limit.
  extraTokenClaims: () => ({ groups: ['operators', 'x'.repeat(8000)] }),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => 'urn:bank',
      getResourceServerInfo: () => ({ scope: '', audience: 'bank', accessTokenFormat: 'jwt' }),
    },
  },
}).listen(Number(port), '127.0.0.1');
