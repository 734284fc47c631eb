// Package login lets users sign in with an OpenID Connect provider. Add [Grains] to the Config of each silo, call [New], and give
// [Login.Who] to Silo.API and Silo.Edges. Mount the [Login] at /login/, where signIn of @martinelli/client/login finds it. Below,
// a page is the application in a browser, and a person is a subject at an issuer.
//
// [Login.Who] accepts a bearer token (a JWT) that the provider has signed for a client in the audience, unless its azp claim
// names another client or it is a logout token. Rules and grains receive its name, e-mail address and roles as
// grains.Claims. Package logintest has a provider for tests and development, and docs/security.md lists the settings
// for common providers.
//
// If a token has no name, as Google's renewed tokens often do, the claims have the name of the person's last token that had one.
// The e-mail address and the roles always come from the current token.
//
// # Principals
//
// A principal is "user:" followed by 26 random characters. It is created at a person's first login, and the ledger
// stores it under a hash of the issuer and subject. Changing the issuer, or even the spelling of its address, therefore
// gives everybody a new principal.
//
// A silo caches a principal for a minute, and then asks a grain again. If that fails, it keeps using the cached value. So a silo
// without a quorum still admits users who have used that silo within the last day. The ledger is written at the first login, when
// a newer token has different claims, and otherwise once per hour.
//
// # Linked regions
//
// In linked regions, a principal is not random. Its characters are derived from the issuer and subject under a key that
// the regions share. So a person has one principal in all of them, even while they are cut off from each other. The key
// is derived from the region secret once and then stored, so rotating the secret changes no principal. Roles are not
// shared: each region reads them from the token.
//
// When you link regions, or upgrade them from release 0.4, existing principals are kept. Each region copies its
// principals to the others, which use them instead of deriving new ones. While that copy is in progress, or while the
// region's global variables are not ready, a person's first login in a region waits. If it is still waiting after eight
// seconds, it fails with a retryable error. Logins do not wait for a region that has never answered or is cut off.
//
// A person who already has different principals in two regions keeps both. siloctl status then shows a health warning,
// and the silos' logs list both principals. An erasure must name both.
//
// # Erasure
//
// The grain login.User, whose key is the principal, has the last verified claims. "siloctl erase login.User PRINCIPAL" erases
// those claims and the record that maps the person to the principal, and ends the principal's sessions. The person's open browser
// tabs are then redirected to the provider, after they have erased their offline data and revoked their refresh token. A browser
// that was closed erases its data at its next start, if that is within 30 days. If the provider no longer renews its token, the
// data stays until the same person signs in there again.
//
// For 30 days the ledger keeps the time of the erasure under the hash. Meanwhile only a token whose auth_time is later,
// by the clocks of provider and silo, creates a new principal. Linked regions all erase the login, and keep that time
// permanently. A region that could not notify the others of an erasure sends them its time later. That does not hold for
// erasures from before the cluster was linked.
//
// If the command reports that a login is erased only in this region, finish the erasure in all regions before the person signs in
// again. The other regions do not know of the erasure yet, and still have the old principal. A new sign-in could therefore leave
// the person with two principals. Or it could create a principal that the repeated command then erases too.
//
// A new sign-in in the erasing region also gets a random principal, and so perhaps a second one, in these cases:
//   - Release 0.5 made the erasure that was only local.
//   - The erasure came before the regions were linked, and less than 30 days ago. If the command reports such an erasure within
//     those 30 days, this applies permanently.
//
// If the erasing region has not yet received a principal from the region that created it, only the creating region knows the
// person. That region then sends the time of the erasure, and the erasure stays pending until all regions have the time.
//
// The application's pages ask the provider for auth_time. If a token lacks that claim, iat is used instead, so a token refresh is
// mistaken for a new login. With such a provider, first close the account there.
//
// # Client secrets
//
// With Config.ClientSecret, the silo adds the secret to the token requests of pages. It forwards only codes with PKCE,
// refresh tokens and revocations, 64 at a time, with a timeout of seven seconds. It stores nothing, and returns no
// access token. If the provider keeps refusing the secret, siloctl status reports the health warning "login".
//
// # Keys
//
// A silo fetches the provider's signing keys every five minutes, so a withdrawn key stays valid for up to that long. A
// token that is signed with an unknown key triggers an immediate fetch, at most once every five seconds. While the
// provider is down, the known keys keep working, and siloctl status reports the health warning "login".
//
// A token is refused only if it is known to be invalid. Otherwise the error wraps grains.ErrNotExecuted, and clients
// retry.
package login

// For maintainers: Login.Who checks a token in three steps. provider.go verifies its signature, with the keys that keys.go
// fetches. claims.go reads name, e-mail address and roles. principals.go finds the principal in the silo's memory, or else asks
// the grains of internal/accounts. The claims reach the silo through package logins. relay.go adds the client secret to token
// requests. A person is a subject at an issuer, and a page is the application in a browser.
