// Package staff guards the dashboard for people who sign in with the application's login. silo.Staff describes it for users.
//
// [New] returns a handler with three types of paths:
//
//   - The dashboard's static files, which are the same for every application and contain no data.
//   - /login/, which the dashboard needs to sign in.
//   - All other paths, known or not. They pass [authMiddleware.serve], so a new route of the dashboard is guarded without further
//     code.
//
// The middleware verifies the bearer token of each request, finds the person in the [Roster], and asks the ledger when that
// person was last revoked. It keeps no sessions, so any silo can answer any request. It accepts no cookie, and ignores the
// sender's address, so another site or a proxy has no ambient authority to exploit.
//
// Two layers keep a person with read-only access from making changes. The middleware refuses every method except GET and HEAD,
// and passes the remaining requests to a dashboard that has changes turned off.
package staff
