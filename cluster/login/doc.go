// Package login lets users sign in with an OpenID Connect provider. Add [Grains] to the Config of each silo, call [New], and give
// [Login.Who] to Silo.API and Silo.Edges. Mount the [Login] at /login/, where signIn of @martinelli/client/login finds it.
//
// Who accepts a bearer token that the provider has signed for a client in the audience, unless its azp names another client or
// it is a logout token. Rules and grains get its name, e-mail address and roles as grains.Claims. Package logintest has a provider
// for tests and development, and docs/security.md has the settings for common providers.
//
// # Principals
//
// A principal is "user:" and 26 random characters. The first login of a person makes it, and the ledger keeps it under a hash
// of issuer and subject. So another issuer, even with another spelling of its address, gives everybody a new principal.
//
// A silo remembers a principal for a minute, and then asks a grain again. If that fails, it goes on with what it remembers. So
// a silo without a majority admits those who have used it in the last day. The ledger is written at the first login, when a
// newer token has other claims, and else once an hour.
//
// # Erasure
//
// The grain login.User, whose key is the principal, has the last verified claims. "siloctl erase login.User PRINCIPAL" erases
// them, and the record that leads to the principal, and ends its sessions. For 30 days the ledger keeps the time of the erasure
// under the hash. Meanwhile only a token whose auth_time is later, by the clocks of provider and silo, makes a new principal.
//
// Pages ask the provider for auth_time. In a token without that claim iat counts, so a renewal passes for a new login. With such a
// provider, first close the account there.
//
// # Client secrets
//
// With Config.ClientSecret, the silo adds the secret to the token requests of pages. It forwards only codes with PKCE, refresh
// tokens and revocations, 64 at a time, and gives the provider seven seconds. It stores nothing, and returns no access token. If
// the provider keeps refusing the secret, siloctl status reports the health warning "login".
//
// # Keys
//
// A silo fetches the provider's keys every five minutes, so a withdrawn key counts for that long. A token that no known key has
// signed makes it fetch them at once, but only once in five seconds. While the provider is down, the known keys go on working, and
// siloctl status reports the trouble "login".
//
// A token is refused only if it is known to be bad. Otherwise the error wraps grains.ErrNotExecuted, and clients try again.
package login

// For maintainers: Login.Who checks a token in three steps. provider.go verifies its signature, with the keys that keys.go
// fetches. claims.go reads name, e-mail address and roles. principals.go finds the principal in the silo's memory, or else asks
// the grains of internal/accounts. The claims reach the silo through package logins. relay.go adds the client secret to token
// requests. A person is a subject at an issuer, and a page is the application in a browser.
