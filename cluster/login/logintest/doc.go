// Package logintest is an OpenID Connect provider for tests and development. Its form takes any name and any roles, and
// asks for no password, so never expose it to others. It redirects browsers only to pages on this machine: at a loopback
// address, at localhost, or at a name such as staff.localhost.
//
// To try the dashboard's login for staff, serve a [Provider] at a loopback address, and run your server with that address as
// OIDC_ISSUER, any OIDC_AUDIENCE, and LIVE_STAFF_HOST=staff.localhost. Open that host at the server's HTTP port, and enter a role
// and an e-mail address that the other LIVE_STAFF variables admit. If your browser does not resolve that name, use localhost, and
// open the application itself at 127.0.0.1.
//
// By default it follows the standard. [Config.Imitate] makes it behave as the documentation of a [Vendor], and public
// bug reports about it, describe.
//
// Tests take tokens from [Provider.Token]. With [Provider.Client] they need no port, so they run under testing/synctest.
package logintest
