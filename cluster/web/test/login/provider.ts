import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

import Provider from "oidc-provider";

export const secret = "made up + for this test";

/**
 * Starts oidc-provider on loopback, for the clients "shop" and "confidential" at a site. Its tokens last four seconds. As the standard
 * requires, it issues refresh tokens only for prompt=consent. Only Ada's address is verified.
 */
export async function startProvider(site: string) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = {
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: [`${site}/`],
    post_logout_redirect_uris: [`${site}/`],
  };
  const provider = new Provider(issuer, {
    clients: [
      { ...client, client_id: "shop", token_endpoint_auth_method: "none" },
      { ...client, client_id: "confidential", client_secret: secret, token_endpoint_auth_method: "client_secret_basic" },
    ],
    claims: { profile: ["name", "roles"], email: ["email", "email_verified"] },
    conformIdTokenClaims: false,
    clientBasedCORS: () => true,
    features: { revocation: { enabled: true } },
    ttl: { IdToken: 4 },
    findAccount: (_, sub) => {
      const isAda = sub === "ada";
      const claims = () => ({ sub, name: sub, email: `${sub}@example.org`, email_verified: isAda, roles: isAda ? ["admin"] : [] });
      return { accountId: sub, claims };
    },
  });
  const state = { issuer, isDown: false, renewalError: "", renewalStatus: 400, stop: () => server.close().closeAllConnections() };
  const handle = provider.callback();
  server.on("request", (request, response) => {
    if (request.url?.startsWith("/auth")) state.renewalError = ""; // The next request for tokens has a code.
    if (state.isDown) {
      response.destroy();
    } else if (state.renewalError && request.url === "/token") {
      response.writeHead(state.renewalStatus, { "Content-Type": "application/json", "Access-Control-Allow-Origin": "*" });
      response.end(JSON.stringify({ error: state.renewalError }));
    } else {
      void handle(request, response);
    }
  });
  return state;
}
