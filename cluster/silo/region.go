package silo

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/api"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Region links a cluster with others. Each cluster has its own silos, grains and states. All share the variables that are
// declared with variable.Global (global variables; writes to them are global writes), and none waits for another. Each region
// fetches the writes of the others from their [Silo.RegionHandler].
//
// A region is added by giving its address to the others, one silo after the other. It then catches up by itself. A name belongs to
// the first cluster that answers under it, and to that cluster's restores. Any other cluster is refused.
//
// # Linking a running cluster
//
// Unlike a new region, a cluster that is already running stays ready when it is first linked. However, if it has no global
// writes yet, reads and writes of its global variables wait until it has caught up with the other regions.
//
// # Full transfers
//
// A region that has fallen behind the log of global writes that another region retains for it (see LogBytes) fetches the global
// variables in full. A region that may have lost data does so too, from every other region. That happens in three cases:
//
//   - A partial backup was restored.
//   - A variable may have lost all its replicas.
//   - The region has received variables from a region where they were incomplete for one of these reasons.
//
// The sending region delays a transfer while all replicas of one of its variables may be down, or while it is itself
// waiting for lost data from a third region. siloctl status names the cause.
//
// # Session tokens during an outage
//
// Suppose that a global variable has three replicas, and that three silos of a region are down without having handed their
// data over. All replicas of that variable may then be down, so the region cannot be sure that a caller would see its own
// writes. A session token with global writes therefore fails there with variable.ErrBehind, even if the writes have reached
// the region. Start the silos that are down, or remove them. The threshold is the smallest number of replicas that any
// global variable declares.
//
// # Old copies of a region's disks
//
// A region that starts from old copies of its disks has lost writes that the other regions have, so they refuse it. To
// recover, restore the refused region from a backup that is older than the copies. The region may have sent new writes after
// it started from the copies. In that case, also restore each region that has received those writes.
//
// # While a region runs release 0.4
//
// These differences apply until all regions are upgraded:
//
//   - Logins and revocations stay within each region.
//   - If two concurrent transactions write the same registers, some registers may keep the values of one transaction, and
//     the rest those of the other.
//   - Schemas and clocks are not compared with the region that runs 0.4.
//   - A region that has lost data might not fetch it again from the region that runs 0.4.
//   - A second cluster under a region's name goes unnoticed.
//   - A session token whose writes are lost fails with variable.ErrBehind, not variable.ErrSessionLost.
type Region struct {
	// Name is that of this region, in the form of a Config.Zone. It can never change.
	Name string
	// Addresses has the URL of each other region's handler, by its name. It may have this region's too, so that all can use one
	// list. A URL is https, or http at a loopback address. It may route to any silo, through load balancers and proxies that do
	// not buffer responses. There may be at most 64 addresses. Leaving a region out does not remove it: the log is still kept for
	// it.
	Addresses map[string]string
	// Secrets holds one random string of 32 characters or more that all regions know, and nobody else. Whoever has it can read
	// and change all global variables. Two regions link while they have a secret in common. So to change it without downtime, add
	// the new one in all regions, and then remove the old one. There may be at most 4 secrets.
	Secrets []string
	// LogBytes limits the size of the log in which each silo keeps, on disk, the global writes that another region lacks. A
	// region that was unreachable for longer than the log covers catches up by a full transfer of states, and the log must hold
	// what is written meanwhile. Default 1 GiB.
	LogBytes int
	// Transport makes the requests to other regions. Set it for a CA of your own, or a client certificate. Default:
	// http.DefaultTransport.
	Transport http.RoundTripper
}

// minSecretLength keeps a secret from being guessed by someone who has seen a request.
const minSecretLength = 32

// check rejects settings that cannot work or are not safe. r may be nil.
func (r *Region) check() error {
	if r == nil {
		return nil
	}

	const nameAdvice = "Use 1 to 63 letters, digits, hyphens, underscores and dots, as in eu-west"
	switch {
	case r.Name == "" || isInvalidName(r.Name):
		return &ConfigError{"Region.Name", fmt.Sprintf("is %q. %s", r.Name, nameAdvice)}
	case len(r.Secrets) == 0 || len(r.Secrets) > regions.MostSecrets:
		return &ConfigError{
			"Region.Secrets",
			fmt.Sprintf("has %d. Give all regions one secret, and up to %d while it changes", len(r.Secrets), regions.MostSecrets),
		}
	case slices.ContainsFunc(r.Secrets, func(secret string) bool { return len(secret) < minSecretLength }):
		return &ConfigError{"Region.Secrets", fmt.Sprintf("has one that could be guessed. Use %d random characters or more", minSecretLength)}
	case r.LogBytes < 0:
		return &ConfigError{"Region.LogBytes", "is negative. Leave it out for the default"}
	case len(r.Addresses) > commit.MaxOthers:
		return &ConfigError{"Region.Addresses", fmt.Sprintf("has %d regions. Link at most %d", len(r.Addresses), commit.MaxOthers)}
	}

	for _, name := range slices.Sorted(maps.Keys(r.Addresses)) {
		switch u, err := url.Parse(r.Addresses[name]); {
		case name == "" || isInvalidName(name):
			return &ConfigError{"Region.Addresses", fmt.Sprintf("has the name %q. %s", name, nameAdvice)}
		case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
			return &ConfigError{"Region.Addresses", fmt.Sprintf("has no URL for %s, or one with a user. Write it as in https://%[1]s.example.com/region", name)}
		case u.Scheme == "http" && !actor.Loopback(net.JoinHostPort(u.Hostname(), "0")):
			return &ConfigError{"Region.Addresses", fmt.Sprintf("has http for %s, which is only for loopback addresses. Use https", name)}
		}
	}

	return nil
}

// RegionHandler returns the handler from which linked regions fetch this one's global writes. Mount it on all silos, at the URL
// that the others have in their Region.Addresses:
//
//	mux.Handle("POST /region", s.RegionHandler())
//
// It needs no login: both ends prove that they know a secret of Config.Region, without sending it. A caller that cannot prove it
// gets status 403, and so does every caller if this silo has no Config.Region. The clocks of two regions must not differ by more
// than 15 minutes.
//
// A response lasts until the silo or the HTTP server stops, and carries a few bytes every second. Middleware must allow it to be
// flushed.
//
//go:noinline
func (s *Silo) RegionHandler() http.Handler {
	srv := serverOf(s)
	h := &regions.Handler{Serving: srv.regions}
	if r := srv.config.Region; r != nil {
		h.Secrets = r.Secrets
	}

	return h
}

// regions returns the Regions of the current incarnation. It is nil while the silo does not serve, and if the silo has neither
// global variables nor Config.Region.
func (s *server) regions() *regions.Regions {
	if r := s.serving.Load(); r != nil && r.life.Err() == nil {
		return r.hosts.Regions
	}
	return nil
}

// regionForAPI returns nil if the build has no global variable.
func (s *server) regionForAPI() func() api.Region {
	if !slices.ContainsFunc(s.config.Grains, func(k wire.Kind) bool { return k.Variable() != nil && k.Variable().Global }) {
		return nil
	}

	return func() api.Region {
		if r := s.regions(); r != nil {
			return r
		}
		return nil
	}
}
