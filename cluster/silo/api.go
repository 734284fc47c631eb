package silo

import (
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/internal/api"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
)

// APIConfig configures what the handler of [Silo.API] serves, and to whom. Only Serve is required.
//
//	Serve           []string      // kinds ("shop.User", "favorites", "saga:buy"), file stores ("photos")
//	                              // or methods ("shop.User.Purchase"); * matches any text
//	Origins         []string      // other origins whose pages may call, with the user's cookies: "https://*.shop.example"
//	Query           []string      // query parameters that authenticate or your middleware reads; other unknown ones are refused
//	Prefix          string        // prepended to each principal ("user:"). Set this and the next two fields as in EdgeConfig
//	RefuseAnonymous bool          // refuses the empty principal
//	Reserved        []string      // principals that no caller may have
//	Every           time.Duration // how often the login of a socket or an event stream is checked again. Default 5 minutes
//	MaxSockets      int           // limits the number of WebSockets. Default 10,000
//	MaxBody         int           // limits the JSON of a request, in bytes. Default: Config.MaxMessage
//	Timeout         time.Duration // limits the duration of a call. Default 30 seconds
//	KeepKeys        time.Duration // how long an Idempotency-Key is valid; all silos keep the answers in memory. Default 24 hours
//	AddressTime     time.Duration // how long the signed URL of a file is valid. Default 10 minutes
//	Public          []string      // file stores that callers without a login may read, if rules allow the empty principal
type APIConfig = api.Config

// API returns a handler that serves grains, variables, views, sagas and streams as JSON: by plain requests, by server-sent
// events, and by the WebSocket of the TypeScript client. docs/http.md has the routes. Mount it in your own HTTPS server:
//
//	mux.Handle("/api/", http.StripPrefix("/api", s.API(authenticate, silo.APIConfig{Serve: []string{"shop.User", "favorites"}})))
//
// The authenticate function returns the principal of each request, as for [Silo.Edges]. It must not read the body. Rules, hooks,
// quotas, [Silo.Revoke] and [Silo.Recheck] treat the caller as a session.
//
// A silo may reject a request with an idempotency key before it looks up the key, because of a quota, a shutdown or overload. The
// outcome of the request (the field "fate" of the error) is then "unknown", because an earlier attempt may have run. Two kinds of
// clients get "not-run" instead, because they track their own attempts: WebSocket clients, and release 0.4 of the TypeScript
// client. Silos recognize that release by its keys: four long numbers joined by hyphens, sent from a browser or Node.js. If your
// own keys have that form, "not-run" says nothing about earlier attempts. So use UUIDs, or include a letter.
//
// POST /sagas/{name}/{id}/result calls the saga's Start and then its Wait. If APIConfig.Serve or the rules deny either method, no
// run starts. An Authorize hook is asked about Wait only after the run has started, so the caller can get status 403 while the
// run continues. Once the run has started, an error reports the outcome "run" or "unknown", never "not-run".
//
// If an argument is invalid, the handler answers every request with status 500. The log and siloctl status say why.
//
// Event streams and sockets end when the silo stops. Shutdown of the HTTP server ends event streams too.
func (s *Silo) API(authenticate func(*http.Request) (principal string, err error), config APIConfig) http.Handler {
	srv := serverOf(s)
	srv.warnUnguarded("api", "caller")
	srv.prefixes.Store(config.Prefix, nil)
	_, inDirectory := srv.config.Files.(*files.Directory)

	return api.New(authenticate, config, api.Silo{
		Kinds: srv.config.Grains, MaxMessage: srv.config.MaxMessage, Host: srv.edgeHost, Logger: srv.log, Metrics: &srv.api, Engine: &srv.entryPoint,
		Region: srv.regionForAPI(), Secrets: srv.secretsForAPI, FilesOnDisk: inDirectory || srv.config.Files == nil, Activity: srv.activity,
	})
}

// secretsForAPI returns the secrets with which the current incarnation signs file URLs, or nil while the silo is not serving.
func (s *server) secretsForAPI() api.Secrets {
	if r := s.serving.Load(); r != nil {
		// Addresses provides the secrets for signed URLs.
		return edges.Addresses{Edges: r.edges}
	}
	return nil
}
