package main

// This file has the processes of the regions, and the network between them.

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/porttest"
)

// deployment runs one silo in each region. The regions reach each other through one proxy, which can cut a region off.
type deployment struct {
	dir   string
	token string            // the API token
	http  map[string]string // the address of each region
	silos []*exec.Cmd
	proxy *httptest.Server

	mu          sync.Mutex
	links       context.Context // cancelling it ends the requests from and to isolatedRegion
	cancelLinks context.CancelFunc
}

// start starts all regions, and returns when they are serving.
func start(ctx context.Context, server string) (_ *deployment, err error) {
	w := &deployment{token: rand.Text(), http: map[string]string{}}
	w.dir, err = os.MkdirTemp("", "regions-")
	if err != nil {
		return nil, err
	}

	w.heal()
	mux := http.NewServeMux()
	w.proxy = httptest.NewServer(mux)

	defer func() {
		if err != nil {
			w.close()
		}
	}()

	secret := rand.Text() + rand.Text()
	for _, name := range regionNames {
		port, _, err := porttest.Reserve(4) // a silo also uses the port after LISTEN
		if err != nil {
			return nil, err
		}

		addr := func(i int) string { return fmt.Sprint("127.0.0.1:", port+i) }
		w.http[name] = addr(0)
		var regions []string
		for _, other := range regionNames {
			regions = append(regions, fmt.Sprintf("%s=%s/%s/%[1]s", other, w.proxy.URL, name))
			mux.Handle("/"+other+"/"+name+"/", http.StripPrefix("/"+other+"/"+name, w.link(other, name)))
		}

		err = w.launch(server, name, "REGION="+name, "REGIONS="+strings.Join(regions, ","), "REGION_SECRET="+secret,
			"API_TOKEN="+w.token, "DATA="+filepath.Join(w.dir, name), "HTTP="+addr(0), "MONITOR="+addr(1), "LISTEN="+addr(2))
		if err != nil {
			return nil, err
		}
	}

	for _, name := range regionNames {
		if err := w.await(ctx, name); err != nil {
			return nil, err
		}
	}

	return w, nil
}

// launch starts a silo with settings as its entire environment.
func (w *deployment) launch(server, name string, settings ...string) error {
	out, err := os.Create(w.logPath(name))
	if err != nil {
		return err
	}
	defer out.Close()

	silo := exec.Command(server)
	silo.Env = settings
	silo.Stdout = out
	silo.Stderr = out

	if err := silo.Start(); err != nil {
		return fmt.Errorf("%w. make demo-regions builds the server", err)
	}

	w.silos = append(w.silos, silo)
	return nil
}

func (w *deployment) logPath(name string) string { return filepath.Join(w.dir, name+".log") }

// await waits until a region shows a page.
func (w *deployment) await(ctx context.Context, name string) error {
	for end := time.Now().Add(timeout); ; time.Sleep(roundInterval) {
		err := w.call(ctx, name, "Page", struct{}{}, new(struct{}))
		if err == nil || ctx.Err() != nil {
			return err
		}

		if time.Now().After(end) {
			logged, _ := os.ReadFile(w.logPath(name)) // best effort: err is the important part
			return fmt.Errorf("%w\n%s", err, logged)
		}
	}
}

// close kills the silos, and removes their data.
func (w *deployment) close() {
	for _, silo := range w.silos {
		_ = silo.Process.Kill() // Ctrl-C may have ended it
		_ = silo.Wait()
	}

	w.proxy.Close()
	_ = os.RemoveAll(w.dir)
}

// link passes the requests of one region on to another.
func (w *deployment) link(from, to string) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: w.http[to]})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	if from != isolatedRegion && to != isolatedRegion {
		return proxy
	}

	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		w.mu.Lock()
		links := w.links
		w.mu.Unlock()

		ctx, cancel := context.WithCancel(links)
		defer cancel()
		defer context.AfterFunc(r.Context(), cancel)()

		proxy.ServeHTTP(out, r.WithContext(ctx))
	})
}

func (w *deployment) cut() { w.cancelLinks() }

func (w *deployment) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.links, w.cancelLinks = context.WithCancel(context.Background())
}

// call calls a method of the grain for the wine "rioja" in a region, through the public HTTP API.
func (w *deployment) call(ctx context.Context, region, method string, arguments, result any) error {
	body, err := json.Marshal(arguments)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	address := "http://" + w.http[region] + "/api/grains/comments.Wine/rioja/" + method
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return err
	}

	request.Header.Set("Authorization", "Bearer "+w.token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err = io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s in %s: %s: %s", method, region, response.Status, body)
	}

	return json.Unmarshal(body, result)
}
