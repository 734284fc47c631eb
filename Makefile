# Everything here needs Go and make, the targets for WebAssembly and the web Node.js too; `make help-all` lists it.
.DEFAULT_GOAL := help
GO ?= go

MAIN_TARGETS := run demo-board demo-edge test test-all test-web lint generate simulate chaos bench check-release
describe = awk -F ':.*\#\# ' '/^$(1):.*\#\# / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: help
help: ## list the main targets
	@$(foreach target,$(MAIN_TARGETS) help-all,$(call describe,$(target));)

.PHONY: help-all
help-all: ## list all targets
	@$(call describe,[a-z0-9%-]+)

.PHONY: run
run: ## run a wine shop on three silos on this machine, one of which is killed and restarted (under 90 s; ARGS=-h lists its flags)
	@echo building... && mkdir -p bin && $(GO) build -o bin/wine ./samples/wine/cmd/wine
	@bin/wine $(ARGS)

.PHONY: demo-edge
demo-edge: ## run the wine shop in headless browsers, for one customer and for friends, while its silos stop and start (two minutes; ARGS=--serve: use your own browser)
	@echo building... && mkdir -p bin && $(GO) build -o bin/wine ./samples/wine/cmd/wine
	@case " $(ARGS) " in *" --serve "*|*" -h "*) ;; *) .ci/chromium ;; esac
	@bin/wine edge $(ARGS)

.PHONY: demo-regions
demo-regions: ## run comments on wines in three linked regions, cut one off, and draw the lag (half a minute; ARGS=-h lists its flags)
	@echo building... && mkdir -p bin && $(GO) build -o bin/ ./samples/comments/cmd/...
	@bin/demo $(ARGS)

# All checks and demos compile with the same flags, and so do the programs that tests build: then nothing is compiled twice.
# Only go tool ignores the flags, so grainc and staticcheck have their own copies of what they import.
# The tag compiles the switches that turn safety checks off.
# Debug information costs an eighth of the compiler's time, and half of the linker's.
# Fewer collections of garbage save a quarter of the time.
# Without cgo no C is compiled, and no second linker runs. The race detector turns it on again.
CHECKS := run demo-% test test-% lint lint-% cover race race-% check-% part-% release simulate search-programs
CHECK_FLAGS := $(shell $(GO) env GOFLAGS) -tags=faults -gcflags=all=-dwarf=false -ldflags=-w
$(CHECKS): export GOFLAGS := $(CHECK_FLAGS)
$(CHECKS): export GOGC ?= 400
$(CHECKS): export CGO_ENABLED ?= 0

# Many tests wait for leases and elections. So more packages run at once than there are processors, the longest first.
# make lint runs vet.
AT_ONCE ?= $$(($$(getconf _NPROCESSORS_ONLN) + 2))
LONG := ./integration/docs ./integration/life ./integration/release/upgrade ./integration/suites/streams ./integration/search/chaos ./integration/suites/migrations \
	./integration/search/pairs ./integration/suites/sessions ./integration/suites/core ./samples/wine/cmd/wine ./codegen/grainc
TESTED = $(patsubst $(shell $(GO) list -m)/%,./%,$(shell $(GO) list -e -tags faults -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...))

# The tests of the packages for applications, which docs/stability.md lists. Those of grains/rules are in permissions, most of grains/files in filestorage.
QUICK := ./grains/stream/natsserver ./grains/stream/natsstream ./cluster/silo ./crdt ./crdt/crdttest ./crdt/flow ./cluster ./grains ./grains/variable ./grains/dataflow ./grains/query \
	./txn ./grains/graintest ./integration/suites/permissions ./grains/telemetry ./grains/wire ./grains/presence ./grains/stream \
	./grains/state ./grains/state/local ./grains/state/natskv ./cluster/discovery ./cluster/edge ./cluster/edge/store ./cluster/edge/worker ./cluster/edge/qr ./codegen/wasm \
	./cluster/overlay ./cluster/overlay/host ./cluster/mesh ./cluster/overlay/deltasync ./cluster/machine ./cluster/machine/sim ./cluster/machine/omit \
	./cluster/overlay/overlaytest ./cluster/mesh/meshtest ./grains/rules ./grains/statetest ./cluster/edge/friends \
	./cluster/app ./cluster/login ./cluster/login/logintest ./grains/files ./integration/suites/filestorage ./codegen/martinelli

.PHONY: test
test: test-quick ## before each commit: test the packages for applications, and the rules for imports and comments
	@if .ci/postgres >/dev/null; then more=test-postgres; else more=; echo "test-postgres is skipped."; fi; \
	$(MAKE) --no-print-directory -j test-grpc test-inside $$more

# The examples and outer tests of these packages start silos. With a test inside such a package, Go would compile and check the whole silo
# once more. So those tests have the build tag "inside", and are named by their files, without the others.
INSIDE := cluster cluster/reminder grains grains/variable grains/dataflow grains/stream txn
inside = for package in $(INSIDE); do (cd $$package && $(1) $$($(GO) list -tags faults,inside -f '{{join .GoFiles " "}} {{join .TestGoFiles " "}}')) || exit 1; done

# It runs alone: two go commands with an empty cache would compile the same packages twice.
.PHONY: test-quick
test-quick:
	$(GO) test -vet=off -p $(AT_ONCE) -skip '$(WASM_BUILDS)' $(QUICK)

# The rules are named by their files, because the other tests of their package need whole clusters.
.PHONY: test-inside
test-inside: ## run the tests with the build tag inside, and check the rules for imports and comments
	$(GO) test -vet=off -count=1 integration/house_test.go integration/docs_test.go integration/makefile_test.go integration/methods_test.go integration/circles_test.go
	$(GO) test -vet=off -tags= ./cluster/machine/faults
	$(call inside,$(GO) test -vet=off)

.PHONY: test-all
test-all: test-rest ## run the Go tests that make test leaves out: engines, generator, samples, manual, whole clusters
	@if .ci/postgres >/dev/null; then more=test-sqlfeed; else more=; echo "test-sqlfeed is skipped."; fi; \
	$(MAKE) --no-print-directory -j test-routers $$more

# These tests compile for WebAssembly, the standard library included. make test-wasm-builds runs them.
WASM_BUILDS := ^TestClientInWebAssembly$$|^TestCodeFollowsBuildTags$$|^TestItWritesTheProgramTwiceAndItsLoader$$|^TestAPageLacksWhatOnlySilosRun$$|^TestCommandsOfTheManual$$/^edge$$

# Go's cache of results does not know what the programs that these tests build are made of.
.PHONY: test-rest
test-rest: ## test the packages PKG (default: those of this module that make test leaves out)
	$(GO) test -vet=off -count=1 -timeout 20m -p $(AT_ONCE) $(or $(PKG),-skip '$(WASM_BUILDS)' $(LONG) $(filter-out $(QUICK) $(LONG),$(TESTED)))

# It is a module of its own: nobody who uses Martinelli gets the modules of Kubernetes.
.PHONY: test-deploy
test-deploy: ## check the manifest for Kubernetes against the published schema, and the queries of the dashboard
	cd samples/deploy/validate && $(GO) test -vet=off ./...

.PHONY: test-alerts
test-alerts: ## test the alerting rules with promtool and the metrics of real silos; apt-get fetches promtool if it is missing
	promtool=$$(.ci/promtool) && MARTINELLI_PROMTOOL="$$promtool" $(GO) test -vet=off -count=1 -run TestAlertingRules ./integration/suites/health

# A module of its own, too. Without msgpack Gin compiles in a few seconds.
.PHONY: test-routers
test-routers: ## test the handlers of silos behind Gin, Echo, chi and a reverse proxy
	cd integration/suites/routers && $(GO) test -vet=off -tags faults,nomsgpack .

.PHONY: test-grpc
test-grpc: ## test the packages cluster/grpcapi and grains/grpcgrain, also with grpcurl, which micromamba installs
	cd integration/suites/routers && PATH="$$PATH:$$(../../../.ci/conda grpcurl)" $(GO) test -vet=off ./grpc

# A module of its own, too.
.PHONY: test-wallet
test-wallet: ## check samples/wallet, and call it on three silos while one is killed; micromamba installs protoc and grpcurl
	tools=$$(.ci/conda protoc libprotobuf):$$(.ci/conda grpcurl) && cd samples/wallet && PATH="$$PATH:$$tools" $(GO) test -vet=off -count=1 ./...
	cd samples/wallet && $(GO) run github.com/martinelli-go/martinelli/codegen/grainc -check .
	@$(call lint-in,samples/wallet)

# A module of its own, too.
.PHONY: test-postgres
test-postgres: ## test package grains/state/postgres, and queries, with a server of their own, which micromamba installs if it is missing
	cd grains/state/postgres && PATH="$$(../../../.ci/postgres):$$PATH" $(GO) test -vet=off ./...
	PATH="$$(.ci/postgres):$$PATH" $(GO) test -vet=off -run PostgreSQL ./integration/suites/queries

# A module of its own, too.
.PHONY: test-sqlfeed
test-sqlfeed: ## test the command sqlfeed with a server of PostgreSQL, as test-postgres has one
	cd cluster/sqlfeed && PATH="$$(../../.ci/postgres):$$PATH" $(GO) test -vet=off ./...

# A module of its own, too.
.PHONY: test-s3
test-s3: ## test package grains/files/s3 with SeaweedFS, which micromamba installs if it is missing
	weed=$$(.ci/conda weed seaweedfs) && cd grains/files/s3 && PATH="$$weed:$$PATH" MARTINELLI_S3=1 $(GO) test -vet=off -count=1 ./...

.PHONY: test-caddy
test-caddy: web-tools ## test a server behind Caddy with the template's Caddyfile, and its restart in Chromium; apt-get installs both if they are missing
	@.ci/caddy
	@.ci/chromium
	MARTINELLI_CADDY=1 $(GO) test -vet=off -count=1 -run Caddy ./cluster/app

# The environment is cut down because Go's loader for Node.js refuses more than 12 kB of it.
.PHONY: test-wasm
test-wasm: ## run the tests of crdt/... in WebAssembly, under Node.js
	@.ci/node
	GOOS=js GOARCH=wasm $(GO) test -vet=off -exec 'env -i PATH="$(PATH)" HOME="$(HOME)" GOGC="$(GOGC)" RAPID_CHECKS=20 $(shell $(GO) env GOROOT)/lib/wasm/go_js_wasm_exec' ./crdt/...

.PHONY: test-wasm-builds
test-wasm-builds: ## run the tests that build programs for WebAssembly, which make test-all skips
	@.ci/node
	$(GO) test -vet=off -count=1 -timeout 20m -p 1 -run '$(WASM_BUILDS)' ./integration/suites/sessions ./codegen/grainc ./codegen/wasm ./codegen/wasmc ./integration/docs

TEMPLATE := codegen/martinelli/template
NPM_BIN := cluster/web/node_modules/.bin
TYPESCRIPT := cluster/web/src cluster/web/test cluster/live/ui/*.ts cluster/live/ui/*.tsx samples/chat/web/*.tsx samples/board/web/*.ts samples/board/web/*.tsx \
	$(filter-out %/grain_gen.ts,$(wildcard samples/rental/web/*.ts samples/rental/web/*.tsx)) \
	$(filter-out %/grain_gen.ts,$(wildcard $(TEMPLATE)/web/*.ts $(TEMPLATE)/web/*.tsx))

.PHONY: web-tools
web-tools: cluster/web/node_modules/.installed ## install the tools of the npm package in cluster/web
	@ln -sfn ../../web/node_modules cluster/live/ui/node_modules
	@ln -sfn ../../../cluster/web/node_modules samples/chat/web/node_modules
	@ln -sfn ../../../cluster/web/node_modules samples/board/web/node_modules
	@ln -sfn ../../../cluster/web/node_modules samples/rental/web/node_modules
	@ln -sfn ../../../../cluster/web/node_modules $(TEMPLATE)/web/node_modules

# The directory itself does not say that npm has finished: an interrupted install leaves it too.
%/node_modules/.installed: %/package-lock.json
	@.ci/npm
	cd $* && npm install --no-save --ignore-scripts
	@touch $@

# The bundle is committed, so that a Go user needs no Node.js. It begins with the licences of its libraries.
bundle-dashboard = cd cluster/live/ui && node_modules/.bin/esbuild app=main.tsx index.html --bundle --minify --format=esm --target=es2022 \
	--line-limit=500 --tsconfig=tsconfig.json --loader:.html=copy --log-level=warning --outdir=../../../$(1) \
	--banner:js="$$(echo '/*! Preact'; cat node_modules/preact/LICENSE; echo; echo uPlot; cat node_modules/uplot/LICENSE; echo '*/')" \
	--banner:css='/*! This includes the styles of uPlot, whose licence is in app.js. */' && \
	node_modules/.bin/esbuild ../../web/src/login.ts --bundle --minify --format=esm --target=es2022 \
	--line-limit=500 --tsconfig=tsconfig.json --log-level=warning --outdir=../../../$(1) \
	--banner:js="$$(echo '/*! oidc-client-ts'; cat node_modules/oidc-client-ts/LICENSE; echo; echo jwt-decode; cat node_modules/jwt-decode/LICENSE; echo '*/')"

.PHONY: dashboard
dashboard: web-tools ## build the dashboard's page from cluster/live/ui into cluster/live/page
	@$(call bundle-dashboard,cluster/live/page)

.PHONY: lint-web
lint-web: web-tools ## check the TypeScript with tsc, ESLint and Prettier, and the client in Python with Ruff
	$(NPM_BIN)/tsc -p cluster/web
	$(NPM_BIN)/tsc -p cluster/live/ui
	@rm -rf bin/dashboard && $(call bundle-dashboard,bin/dashboard)
	@diff -rq bin/dashboard cluster/live/page || { echo "The dashboard's page is stale. Run make dashboard."; exit 1; }
	$(NPM_BIN)/eslint -c cluster/web/eslint.config.js --max-warnings 0 $(TYPESCRIPT)
	$(NPM_BIN)/prettier --config cluster/web/package.json --check $(TYPESCRIPT) cluster/live/ui/*.css
	if ruff=$$(.ci/conda ruff); then "$$ruff/ruff" check --no-cache integration/internal/web/clients cluster/web/test/webkit; else echo "Ruff is skipped."; fi

.PHONY: test-web
test-web: web-tools ## test the npm package under Node.js, against silos of which one is killed
	$(GO) build -o bin/web-server ./integration/internal/web/server
	@.ci/python
	$(GO) tool grainc -openapi cluster/web/build/openapi/openapi.json ./integration/internal/web
	rm -f cluster/web/build/*.test.js
	cd cluster/web && npm test

.PHONY: test-offline
test-offline: web-tools ## build two Vite applications with the edge node, and test them with several tabs in Chromium
	@.ci/$${TEST_BROWSER:-chromium}
	$(GO) build -o bin/web-server ./integration/internal/web/server
	cd cluster/web && npm run test:browser

.PHONY: test-firefox
test-firefox: ## run test-offline in Firefox, which apt-get installs if it is missing
	TEST_BROWSER=firefox $(MAKE) test-offline

.PHONY: test-webkit
test-webkit: web-tools ## run test-offline and a new application in WebKitGTK, which apt-get installs if it is missing
	@.ci/webkit
	$(GO) build -o bin/web-server ./integration/internal/web/server
	cd cluster/web && npm run test:webkit
	MARTINELLI_FIRST_HOUR=1 MARTINELLI_WEBKIT=1 $(GO) test -vet=off -count=1 -timeout 20m -run WebKit ./integration/release/firsthour

.PHONY: test-login
test-login: web-tools ## test signIn in Chromium, with oidc-provider from npm and with the login of martinelli dev
	@.ci/chromium
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -count=1 -run Chromium ./cluster/login

.PHONY: test-first-hour
test-first-hour: web-tools ## run martinelli new, dev and build outside the checkout, up to a restore (RUN=Archives, GitURL or Colleague: one of its tests)
	@.ci/chromium
	MARTINELLI_FIRST_HOUR=1 $(GO) test -vet=off -count=1 -timeout 40m -run '$(RUN)' ./integration/release/firsthour

.PHONY: chat-page
chat-page: web-tools ## build the React page of samples/chat
	cd samples/chat/web && node_modules/.bin/esbuild main.tsx style.css index.html --bundle --minify --format=esm \
		--tsconfig=tsconfig.json --loader:.html=copy --outdir=dist --log-level=warning

.PHONY: demo-chat
demo-chat: chat-page ## serve the chat with its React page at http://127.0.0.1:8080
	CHAT_SECRET=$${CHAT_SECRET:-$$(node -p 'crypto.randomUUID()')} $(GO) run ./samples/chat/cmd/chat serve --react samples/chat/web/dist $(ARGS)

.PHONY: board-page
board-page: web-tools ## build the page of samples/board, with its edge node
	cd samples/board/web && node_modules/.bin/vite build

.PHONY: demo-board
demo-board: board-page ## serve a task board that works offline at http://127.0.0.1:8080 (it keeps its data in bin/board-data)
	@echo building... && mkdir -p bin && $(GO) build -o bin/board ./samples/board/cmd/board
	@bin/board $(ARGS)

.PHONY: test-board
test-board: board-page ## test the task board in two profiles of Chromium (SCREENSHOTS=/some/directory saves pictures)
	@.ci/chromium
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -count=1 -timeout 20m ./samples/board/cmd/board

.PHONY: rental-server
rental-server: web-tools ## build the server of samples/rental, with its page, as bin/rental
	cd samples/rental/web && node_modules/.bin/vite build
	mkdir -p bin && $(GO) build -o bin/rental ./samples/rental

.PHONY: demo-rental
demo-rental: rental-server ## serve an equipment rental for several organisations at http://127.0.0.1:8080 (it keeps its data in bin/rental-data)
	$(GO) build -o bin/rental-demo ./samples/rental/cmd/demo
	@bin/rental-demo $(ARGS)

.PHONY: test-rental
test-rental: rental-server ## test the equipment rental in two profiles of Chromium (SCREENSHOTS=/some/directory saves pictures)
	@.ci/chromium
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -count=1 -timeout 20m ./samples/rental/cmd/demo

.PHONY: test-browser
test-browser: ## run the tests of the edge and of the dashboard in Chromium, which apt-get installs if it is missing
	@.ci/chromium
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -p 1 ./samples/browser ./cluster/edge/store ./cluster/edge/internal/peer
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -p 1 -run 'Chromium|EnterStops' ./cluster/live ./integration/suites/dashboard ./samples/bank/cmd/bank ./samples/wine/cmd/wine
	if .ci/npm; then $(MAKE) test-chat; fi

.PHONY: test-chat
test-chat: chat-page ## test the React page of samples/chat in Chromium
	@.ci/chromium
	MARTINELLI_BROWSER=1 $(GO) test -vet=off -count=1 -run Chromium ./samples/chat/cmd/chat

# The script has programs that were written against releases, and the directories that they stored.
.PHONY: test-compat
test-compat: ## try the programs and data of the releases RELEASES (default: all; requires ../shared/compat)
	@if [ -x ../shared/compat/run ]; then ../shared/compat/run $(RELEASES); else echo "test-compat is skipped: ../shared is missing."; fi

.PHONY: test-ledgers
test-ledgers: ## simulate two-phase commit with 20,000 seeds, and silos with several ledgers with 20 (some ten minutes)
	SIM_SEEDS=20000 $(GO) test -count=1 -vet=off -timeout 1h ./txn/commit -run TestSeveralLedgersUnderFaults
	SIM_SEEDS=20 $(GO) test -count=1 -vet=off -timeout 1h ./cluster/silo -run RandomFaults

.PHONY: test-mesh
test-mesh: ## simulate 1,500 histories of a mesh, with faults and old copies (a minute)
	SIM_SEEDS=1500 $(GO) test -count=1 -vet=off ./cluster/mesh/internal/spread

.PHONY: test-overlay
test-overlay: ## simulate overlays of 1,024 nodes, and an hour of churn among 200 (some minutes)
	$(GO) test -count=1 -vet=off -timeout 1h ./cluster/overlay -run 'Of1024|NodesAreSmall|Churn' -long -churn 200

.PHONY: test-devices
test-devices: ## simulate HISTORIES histories of devices (default 100,000; make test-all: 1,000; some twenty minutes)
	$(GO) test -count=1 -timeout 0 -run 'TestHistories|TestMutations' -v ./cluster/device -histories $(or $(HISTORIES),100000)
	$(GO) test -count=1 -run HasForgotten ./integration/suites/devices -year

.PHONY: test-friends
test-friends: ## simulate HISTORIES histories of friends on all processors, and switch each of their checks off (default 100,000)
	GOGC=800 $(GO) test -count=1 -timeout 0 -run 'TestFriendsHistories|TestFriendsChecks' -v ./cluster/device -parties $(or $(HISTORIES),100000)

.PHONY: test-seeds
test-seeds: ## run the tests of crdt/... RUNS times (default 20), each with its own seed, which is printed
	@for run in $$(seq $(or $(RUNS),20)); do \
		seed=$$(od -An -N4 -tu4 /dev/urandom | tr -d ' '); echo "RAPID_SEED=$$seed"; \
		RAPID_SEED=$$seed $(GO) test -vet=off -count=1 ./crdt/... || exit 1; \
	done

# What crdt promises is tested partly from package crdttest, which is outside of it.
.PHONY: cover
cover: ## measure the test coverage of crdt and crdt/flow; it fails below 90 %
	@mkdir -p bin
	$(GO) test -coverpkg=./crdt -coverprofile=bin/crdt.cover ./crdt ./crdt/crdttest
	$(GO) test -coverpkg=./crdt/flow -coverprofile=bin/flow.cover ./crdt/flow
	@for of in crdt flow; do \
		$(GO) tool cover -func=bin/$$of.cover | awk -v of=$$of '$$1 == "total:" { \
			enough = $$3 + 0 >= 90; print of ": " $$3 " of statements, 90 % asked for" (enough ? "" : ": too few"); exit !enough }' || exit 1; \
	done

# The race detector would find little in these. Nearly all their tests simulate on one goroutine, or wait for the go command.
SEQUENTIAL := ./cluster/mesh/internal/spread ./crdt/crdttest ./crdt/flow ./cluster/machine/sim ./cluster/machine/omit ./cluster/overlay ./cluster/overlay/deltasync \
	./cluster/internal/cron ./cluster/internal/region ./cluster/replica ./cluster/device ./codegen/% ./integration/docs ./integration/search/omissions ./integration/simulate% ./integration/bench/internal/capacity \
	./integration/bench/internal/encoders ./integration/bench/internal/synccount ./integration/bench/crdt ./integration/bench/flow ./integration/bench/sync
# These load many silo processes, which would starve the tests of another package. So each runs alone.
CROWDED := ./integration/life ./integration/release/upgrade
# With -short, simulations take fewer seeds. Without GORACE each process would sleep for a second when it ends.
# More tests at once than processors would starve those that run in real time.
RACE = CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 $$GORACE" $(GO) test -vet=off -race \
	-exec '"$(CURDIR)/.ci/race"' -short -count=1 -timeout 30m -parallel $$(getconf _NPROCESSORS_ONLN)

.PHONY: race
race: ## test the packages PKG under the race detector (default: all that have goroutines; requires a C compiler)
	$(RACE) $(or $(PKG),$(filter-out $(SEQUENTIAL) $(CROWDED),$(TESTED)))
ifeq ($(PKG),)
	$(RACE) -p 1 $(CROWDED)
	$(call inside,$(RACE))
	export PATH="$$(.ci/postgres):$$PATH:$$(.ci/conda grpcurl)"; for package in grains/state/postgres cluster/sqlfeed integration/suites/routers; do (cd $$package && $(RACE) -tags faults,nomsgpack ./...) || exit 1; done
endif

RACE_SILO := ./cluster/silo/... ./actor
RACE_HOSTS = ./cluster/edge/... ./cluster/mesh $(filter %/host,$(TESTED))

# Runs vet and staticcheck in other modules.
lint-in = check=$$($(GO) tool -n staticcheck) && for module in $(1); do (cd $$module && $(GO) vet -tags faults,nomsgpack ./... && "$$check" -tags faults,nomsgpack ./...) || exit 1; done

# The gate runs it at the lowest priority, where a short test can wait for many minutes.
.PHONY: lint
lint: ## check formatting, layout, vet, staticcheck, and that generated code is fresh
	@fmt=$$(gofmt -l $$(git ls-files '*.go' | grep -v '^codegen/.*testdata/')) && if [ -n "$$fmt" ]; then echo "not formatted (run gofmt -w):"; echo "$$fmt"; exit 1; fi
	$(GO) test -vet=off -count=1 -timeout 0 integration/layout_test.go
	$(GO) vet ./...
	$(GO) tool staticcheck -tags faults ./...
	$(call inside,$(GO) vet)
	$(call inside,$(GO) tool staticcheck -tags faults)
	@$(call lint-in,cluster/grpcapi cluster/sqlfeed grains/state/postgres integration/suites/routers)
	$(GO) run ./codegen/internal/formatc -check
	$(GO) tool grainc -check ./samples/... ./integration/...
	cd integration/internal/web && $(GO) tool grainc -check -ts grain_gen.ts -proto web.proto
	cd integration/internal/trips && $(GO) tool grainc -check -ts grain_gen.ts
	cd integration/internal/orders && $(GO) tool grainc -check -ts grain_gen.ts -openapi openapi.json
	cd samples/rental && $(GO) tool grainc -check -ts web/grain_gen.ts ./...
	cd $(TEMPLATE) && $(GO) tool grainc -check -ts web/grain_gen.ts -openapi ../service/openapi.json ./...

# These have files for browsers only.
PAGES := ./cluster/edge/... ./cluster/session ./grains/wire ./crdt/internal/order ./samples/wine/cmd/page ./samples/wine/cmd/codes ./integration/bench/edge/page

.PHONY: lint-cross
lint-cross: ## build what applications import for browsers, and check the files for browsers and Windows
	GOOS=js GOARCH=wasm $(GO) build ./crdt/... ./grains ./grains/wire ./grains/variable ./grains/dataflow ./txn
	GOOS=js GOARCH=wasm $(GO) vet $(PAGES)
	GOOS=windows $(GO) vet ./cluster/internal/osfile ./codegen/martinelli/internal/process
	@check=$$($(GO) tool -n staticcheck) && GOOS=js GOARCH=wasm "$$check" -tags faults -tests=false $(PAGES) ./samples/wine/internal/shopper

# Its client of S3 is large, so make lint leaves it out.
.PHONY: lint-s3
lint-s3: ## check the module grains/files/s3
	@$(call lint-in,grains/files/s3)

.PHONY: lint-apart
lint-apart: ## check the two modules that import nothing of Martinelli, but Kubernetes and other frameworks
	@$(call lint-in,samples/deploy/validate integration/bench/peers)

# The parts of make check-release. Each compiles something that the gate does not: for WebAssembly, with the race detector,
# without the tag faults, an earlier release, or large dependencies of its own. The gate, .ci/run, adds one of them, which may take 15 minutes on two cores.
# A long part has slices. SLICE is any number, and chooses one. The other parts ignore it.
PARTS := race-silo race-hosts wasm wasm-builds cross browser demo offline webkit board rental plain modules releases first-hour server

.PHONY: check-release
check-release: ## run all that the gate .ci/run leaves out (PART=wasm: one of those that make parts lists; SLICE=2: a slice of a long one)
	$(if $(filter-out $(PARTS),$(PART)),$(error There is no part "$(PART)". Choose one of: $(PARTS)))
	@for part in $(or $(PART),$(PARTS)); do $(MAKE) --no-print-directory part-$$part || exit 1; done

.PHONY: parts
parts: ## list the parts of make check-release
	@echo $(PARTS)

part-race-silo:
	export RACE_EIGHTH=$(SLICE); $(RACE) $(RACE_SILO)
part-race-hosts:
	export RACE_EIGHTH=$(SLICE); $(RACE) $(RACE_HOSTS)
part-wasm: test-wasm
part-wasm-builds: test-wasm-builds
part-cross: lint-cross
part-browser: test-browser
part-demo: demo-edge demo-regions
part-offline: test-offline
part-webkit: test-webkit
part-board: test-board
part-rental: test-rental
# Applications are built without the tag faults.
part-plain:
	export GOFLAGS="$$GOFLAGS -tags="; mkdir -p bin && $(GO) build -o bin/wine-plain ./samples/wine/cmd/wine && bin/wine-plain
part-modules: test-deploy test-alerts lint-apart test-wallet
part-server: test-login test-caddy test-s3 lint-s3

# With the variable, tests check out earlier releases and build them.
EARLIER := MARTINELLI_RELEASES=1 $(GO) test -vet=off -count=1 -timeout 30m -p 1
BEFORE_LAST := TestSilosOfEarlierReleasesStopFirst
half = $(if $(SLICE),$(shell echo $$(($(SLICE) % 2))))
part-releases:
	$(if $(filter 1,$(half)),,$(EARLIER) -skip $(BEFORE_LAST) ./integration/release/upgrade)
	$(if $(filter 0,$(half)),,$(EARLIER) -run $(BEFORE_LAST) ./integration/release/upgrade)
	$(if $(filter 0,$(half)),,$(MAKE) --no-print-directory test-compat RELEASES=)
part-first-hour:
	$(MAKE) --no-print-directory test-first-hour RUN=$(if $(SLICE),$(word $(shell echo $$(($(SLICE) % 3 + 1))),Archives GitURL Colleague))

.PHONY: release
release: web-tools ## check and build what a tag would publish, into bin/release (VERSION=v0.6.0; default: that of the npm package)
	rm -rf bin/release
	$(GO) run ./integration/release -version '$(VERSION)' -o bin/release

.PHONY: test-random
test-random: web-tools ## run grainc on 100 random interfaces (make test-all: on 24); each run makes others
	$(GO) test -count=1 -run TestRandomInterfaces ./codegen/grainc -random.long -random.ts -v

.PHONY: test-edits
test-edits: ## run grainc on 2,000 random changes of stored data (make test-all: on 200); each run makes others (some minutes)
	$(GO) test -count=1 -vet=off -run TestRandomEdits ./codegen/grainc -edits 2000 -v

.PHONY: test-zones
test-zones: ## compare five years of daily, weekly and monthly jobs in all time zones with an oracle (make test-all: in some; four minutes)
	$(GO) test -count=1 -vet=off -timeout 30m -v -run TestAJobTicksOnceForEachDate ./cluster/internal/cron -all-zones

.PHONY: test-copies
test-copies: ## start silos from copies of different ages with 45 seeds, and after 30 power cuts (make test-all: with a few; some minutes)
	$(GO) test -count=1 -vet=off -run 'TestCopies|PowerCut' ./integration/search/pairs -long

.PHONY: test-sync
test-sync: ## compare the exact counts of bench-sync with the recorded ones (requires ../shared/data/overlays.json)
	$(GO) test -vet=off -run TestExactCounts ./integration/bench/sync -exact

.PHONY: test-protoc
test-protoc: ## check that protoc accepts the output of grainc -proto; apt-get installs protoc if it is missing
	@.ci/protoc
	GRAINC_PROTOC=1 $(GO) test -count=1 -run 'TestProtocAccepts' ./codegen/grainc

# What other generators write, by protoc say, changes with their versions alone, and is made by hand.
.PHONY: generate
generate: ## regenerate all generated code
	$(GO) run ./codegen/internal/formatc
	$(GO) generate -run grainc ./samples/... ./integration/... ./codegen/grainc/testdata/ok/... ./codegen/martinelli/...
	cd samples/wallet && $(GO) generate -run grainc .

.PHONY: bench
bench: ## compare calls and purchases with the alternatives, side by side in one run (some minutes)
	$(GO) run ./integration/bench $(ARGS)

# A benchmark is a name in the program integration/bench, or a program of its own in a folder of that name.
bench-%: ## run one benchmark against its bars; make bench ARGS=--help lists them, with their times and requirements
	$(BENCH_SETUP)
	$(BENCH_ENV) $(GO) run $(BENCH_TAGS) ./integration/bench$(if $(wildcard integration/bench/$*/main.go),/, )$* $(ARGS)

# What some benchmarks need.
bench-txn-peers bench-placement bench-defaults bench-sagas bench-disk: BENCH_ENV = PATH="$$(.ci/postgres):$$PATH"
bench-grains: BENCH_ENV = PATH="$$PATH:$$(.ci/postgres)"
bench-placement bench-tunings: BENCH_TAGS = -tags faults
bench-edge bench-web: BENCH_SETUP = @.ci/chromium
bench-zones: BENCH_SETUP = $(GO) test -count=1 -vet=off integration/suites/core/regions_test.go -all-regions
bench-web: web-tools
bench-text: integration/bench/internal/text/peers/node_modules/.installed
# It shares the build cache of the checks. GOGC stays as it is, because the silos would inherit it.
bench-defaults: export GOFLAGS := $(CHECK_FLAGS)
bench-defaults: export CGO_ENABLED ?= 0

.PHONY: simulate
simulate: ## search for bugs in deterministic simulations of whole clusters (some minutes; ARGS=-h lists the flags)
	@$(GO) run ./integration/simulate $(ARGS)

.PHONY: plants
plants: ## measure how soon the simulators notice planted bugs (10 to 30 minutes; ARGS="--only a,b" chooses some)
	@$(GO) run ./integration/simulate --plants --out integration/results/plants $(ARGS)

.PHONY: search-programs
search-programs: ## search for programs that break the rules of calls, contexts and transactions (five CPU minutes; integration/search/programs/README.md lists the flags for ARGS)
	@cd integration/search/programs && $(GO) test -vet=off -v -timeout 0 -run '^TestSearch$$' -args -time 5m $(ARGS)

.PHONY: life
life: ## take an application with all features through upgrades, restores, moves and sick disks (some 15 minutes; ARGS="--only restore": one row)
	$(GO) run ./integration/life $(ARGS)

.PHONY: chaos
chaos: ## inject faults into a cluster under load and check the results, with SEEDS seeds from SEED on (default 20 from 1; 50 minutes on two cores; ARGS=--short: two minutes; power cuts require root)
	$(GO) run -tags faults ./integration/search/chaos --seed $(or $(SEED),1) --seeds $(or $(SEEDS),20) $(ARGS)

.PHONY: chaos-ledgers
chaos-ledgers: ## inject faults into 20 six-ledger clusters, 3 min each, TOGETHER at once (default 1); count transactions (70 min, 2 idle cores; requires root)
	$(GO) run -tags faults ./integration/search/chaos --only seeds --ledgers 6 --paced --duration 3m --seed $(or $(SEED),1) --seeds $(or $(SEEDS),20) --together $(or $(TOGETHER),1) $(ARGS)

.PHONY: experiments
experiments: ## run scenarios on many nodes, and draw them (ARGS=-h lists the flags)
	$(GO) run ./integration/bench/experiments $(ARGS)

.PHONY: graphs
graphs: ## draw the standard experiments beside the recorded ones, into integration/results/graphs/report.html (half a minute)
	$(GO) run ./integration/bench/experiments --standard --against integration/bench/experiments/release.json --out integration/results/graphs $(ARGS)

.PHONY: graphs-release
graphs-release: ## record the standard experiments as those of the release (requires ../shared/data/xwines)
	$(GO) run ./integration/bench/experiments --standard --out integration/results/graphs
	cp integration/results/graphs/results.json integration/bench/experiments/release.json

.PHONY: counts
counts: ## record the exact counts of the standard experiments, which make test-all compares (requires ../shared/data/xwines)
	$(GO) test -count=1 -vet=off ./integration/bench/internal/trial -run TestStandardCounts -rewrite

# Minimising is kept short: which code an input reaches depends on the order of maps here and there, and by
# default Go spends a minute on each input whose coverage it cannot reproduce, in which it tries no other.
.PHONY: fuzz
fuzz: ## run each fuzz target of PKG (default ./...) for FUZZTIME (default 20 s)
	@for pkg in $$($(GO) list $(or $(PKG),./...)); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
			echo "$$pkg $$target"; $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(or $(FUZZTIME),20s) -fuzzminimizetime 20x $$pkg || exit 1; \
		done; \
	done
