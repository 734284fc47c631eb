package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"
)

// This file is the HTTP server at dev's public address. The application's server and Vite listen on private ports behind it, so
// the browser sees one origin, even across restarts. A request goes to the server first. The server answers 421 (Misdirected
// Request) for a path that belongs to the frontend, and the request then goes to Vite. Handlers run on the goroutines of net/http.

// The paths that dev answers itself.
const (
	devPathPrefix = "/_dev"
	dashboardPath = devPathPrefix + "/live/"
	issuerPath    = devPathPrefix + "/login"
	tokenPath     = devPathPrefix + "/token"
)

// proxy is the one public address of dev. It passes requests on to the server and to Vite.
type proxy struct {
	url string
	// The private addresses behind the proxy. The silo also uses the port after its own.
	http, monitor, silo, vite string

	server    *http.Server
	restartMu sync.RWMutex // locked while the server is being replaced
}

func openProxy(addr string, proj project) (_ *proxy, err error) {
	if host, _, err := net.SplitHostPort(addr); err != nil || !isLoopback(host) {
		return nil, fmt.Errorf("--http: %q is not a loopback address with a port, and anybody can sign in to dev. Write it like 127.0.0.1:8080", addr)
	}

	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w. Stop the program that has this port, or choose another with --http", err)
	}

	p := &proxy{url: "http://" + l.Addr().String()}
	if err := p.choosePorts(); err != nil {
		return nil, errors.Join(err, l.Close())
	}

	mux := http.NewServeMux()
	if err := mountLogin(mux, p.url, proj); err != nil {
		return nil, errors.Join(err, l.Close())
	}

	mux.Handle(dashboardPath, p.afterRestart(http.StripPrefix(devPathPrefix, proxyTo(p.monitor, "the server"))))
	mux.Handle("/", p.afterRestart(p.application(proj.hasFrontend())))
	p.server = &http.Server{Handler: onlyLocal(mux), ReadHeaderTimeout: 10 * time.Second, ErrorLog: log.New(proj.out, "martinelli: ", 0)}
	go p.server.Serve(l) // runs until proxy.close

	return p, nil
}

func (p *proxy) close() { _ = p.server.Close() }

// choosePorts finds five consecutive free ports. They are below the ephemeral range, in which an outgoing connection could take
// one while the server restarts.
func (p *proxy) choosePorts() (err error) {
	const lowest, highest, count = 20000, 32000, 5
	for range 100 {
		var addrs []string
		first := lowest + rand.IntN(highest-lowest)
		for port := first; port < first+count; port++ {
			var l net.Listener
			l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
			if err != nil {
				break
			}

			addrs = append(addrs, l.Addr().String())
			_ = l.Close()
		}

		if err == nil {
			p.http, p.monitor, p.vite, p.silo = addrs[0], addrs[1], addrs[2], addrs[3]
			return nil
		}
	}

	return fmt.Errorf("find free ports: %w", err)
}

// serverSettings returns the environment variables for the server's app.Main. The empty ones override settings that the user
// may have for a deployed server.
func (p *proxy) serverSettings(data string) []string {
	return []string{
		"HTTP=" + p.http, "MONITOR=" + p.monitor, "LISTEN=" + p.silo, "DATA=" + data, "PAGE_ELSEWHERE=true",
		"LIVE_VALUES=true", "LIVE_REQUESTS=true", "LIVE_CHANGES=true",
		"OIDC_ISSUER=" + p.url + issuerPath, "OIDC_AUDIENCE=" + audience, "OIDC_ROLES_CLAIM=", "OIDC_SCOPE=",
		"OIDC_CLIENT_SECRET=", "OIDC_AUTH_PARAMS=", "API_TOKEN=",
		"JOIN=", "EXPECT=", "ZONE=", "DISTANT_ZONES=", "CERTS=", "MARTINELLI_SECRET=", "BACKUPS=", "BACKUP_EVERY=", "BACKUP_KEEP=",
	}
}

// pause makes requests wait until resume is called.
func (p *proxy) pause() (resume func()) {
	p.restartMu.Lock()
	return p.restartMu.Unlock
}

// afterRestart returns a handler that waits while the server is being replaced, and then calls h.
func (p *proxy) afterRestart(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.restartMu.RLock()
		//lint:ignore SA2001 A WebSocket that kept the lock would hold up the next restart.
		p.restartMu.RUnlock()
		h.ServeHTTP(w, r)
	})
}

// application returns the handler for all paths but dev's own. It asks the server first, since only the server knows its
// routes.
func (p *proxy) application(hasFrontend bool) http.Handler {
	server := proxyTo(p.http, "the server")
	vite := proxyTo(p.vite, "Vite")
	if !hasFrontend {
		return server
	}

	unavailable := server.ErrorHandler
	server.ModifyResponse = func(response *http.Response) error {
		if response.StatusCode == http.StatusMisdirectedRequest {
			return errors.New("the path belongs to the page")
		}
		return nil
	}

	// Without a server the frontend still loads, and shows why there is none.
	server.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		if first, _, _ := strings.Cut(r.URL.Path[1:], "/"); first == "api" || first == "edge" || first == "login" {
			unavailable(w, r, err)
		} else if r.Method != http.MethodGet && r.Method != http.MethodHead {
			http.Error(w, "no route of a running server has this path, and the page only answers GET and HEAD", http.StatusNotFound)
		} else {
			vite.ServeHTTP(w, r)
		}
	}

	return server
}

func proxyTo(addr, name string) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: addr})
			r.Out.Host = r.In.Host // the server compares it with the page's origin
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			http.Error(w, name+" does not run. The terminal of martinelli dev says why", http.StatusServiceUnavailable)
		},
		ErrorLog: log.New(io.Discard, "", 0), // each restart breaks connections, which is not worth logging
	}
}

// onlyLocal refuses requests for other host names. That keeps out a site whose name resolves to this machine (DNS
// rebinding).
func onlyLocal(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isLoopback((&url.URL{Host: r.Host}).Hostname()) {
			http.Error(w, "martinelli dev only answers at localhost or a loopback address", http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}
