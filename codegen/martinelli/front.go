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

// The paths that dev answers itself.
const (
	ownPath    = "/_dev"
	livePath   = ownPath + "/live/"
	issuerPath = ownPath + "/login"
	tokenPath  = ownPath + "/token"
)

// front is the one address of dev. It passes requests on to the server, and to Vite those that the server calls the page's.
type front struct {
	url string
	// The addresses behind it. The silo also uses the port after its own.
	http, monitor, silo, vite string

	listening *http.Server
	restart   sync.RWMutex // is locked while the server is replaced
}

func openFront(addr string, p project) (_ *front, err error) {
	if host, _, err := net.SplitHostPort(addr); err != nil || !isLoopback(host) {
		return nil, fmt.Errorf("--http: %q is no loopback address with a port, and anybody can sign in to dev. Write it like 127.0.0.1:8080", addr)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w. Stop the program that has this port, or choose another with --http", err)
	}
	f := &front{url: "http://" + l.Addr().String()}
	if err := f.choosePorts(); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	mux := http.NewServeMux()
	if err := mountLogin(mux, f.url, p); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	mux.Handle(livePath, f.afterRestart(http.StripPrefix(ownPath, proxyTo(f.monitor, "the server"))))
	mux.Handle("/", f.afterRestart(f.application(p.hasPage())))
	f.listening = &http.Server{Handler: onlyLocal(mux), ReadHeaderTimeout: 10 * time.Second, ErrorLog: log.New(p.out, "martinelli: ", 0)}
	go f.listening.Serve(l) // until close
	return f, nil
}

func (f *front) close() { _ = f.listening.Close() }

// choosePorts finds five free ports in a row. They lie below those that systems give to connections, which could take one
// during a restart.
func (f *front) choosePorts() (err error) {
	const lowest, highest, count = 20000, 32000, 5
	for range 100 {
		var addrs []string
		first := lowest + rand.IntN(highest-lowest)
		for port := first; port < first+count; port++ {
			var l net.Listener
			if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err != nil {
				break
			}
			addrs = append(addrs, l.Addr().String())
			_ = l.Close()
		}
		if err == nil {
			f.http, f.monitor, f.vite, f.silo = addrs[0], addrs[1], addrs[2], addrs[3]
			return nil
		}
	}
	return fmt.Errorf("find free ports: %w", err)
}

// serverSettings is the environment of app.Main. The empty ones keep settings for a deployed server away from this one.
func (f *front) serverSettings(data string) []string {
	return []string{
		"HTTP=" + f.http, "MONITOR=" + f.monitor, "LISTEN=" + f.silo, "DATA=" + data, "LIVE_VALUES=true", "PAGE_ELSEWHERE=true",
		"OIDC_ISSUER=" + f.url + issuerPath, "OIDC_AUDIENCE=" + audience, "OIDC_ROLES_CLAIM=", "OIDC_SCOPE=", "API_TOKEN=",
		"JOIN=", "EXPECT=", "ZONE=", "DISTANT_ZONES=", "CERTS=", "MARTINELLI_SECRET=", "BACKUPS=", "BACKUP_EVERY=", "BACKUP_KEEP=",
	}
}

// pause makes requests wait until resume is called.
func (f *front) pause() (resume func()) {
	f.restart.Lock()
	return f.restart.Unlock
}

func (f *front) afterRestart(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.restart.RLock()
		//lint:ignore SA2001 A WebSocket that kept the lock would hold up the next restart.
		f.restart.RUnlock()
		h.ServeHTTP(w, r)
	})
}

// application asks the server first, since only that knows its routes.
func (f *front) application(hasPage bool) http.Handler {
	server, vite := proxyTo(f.http, "the server"), proxyTo(f.vite, "Vite")
	if !hasPage {
		return server
	}
	unavailable := server.ErrorHandler
	server.ModifyResponse = func(answer *http.Response) error {
		if answer.StatusCode == http.StatusMisdirectedRequest {
			return errors.New("it is for the page")
		}
		return nil
	}
	// Without a server the page still loads, and shows why there is none.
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
		ErrorLog: log.New(io.Discard, "", 0), // each restart cuts connections
	}
}

// onlyLocal keeps out a foreign site that has made its own name resolve to this machine.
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
