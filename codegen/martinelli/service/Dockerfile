# docker build -t APP_NAME .
# If go.mod names a clone of Martinelli, first run: go tool martinelli vendor
# Or give the clone to each build: --build-context martinelli=../martinelli
FROM scratch AS martinelli

FROM golang:1.27 AS build
COPY --from=martinelli / /martinelli
ENV CGO_ENABLED=0
WORKDIR /src
COPY . .
RUN if [ -f /martinelli/go.mod ]; then go mod edit -replace github.com/martinelli-go/martinelli=/martinelli; fi
RUN --mount=type=cache,target=/root/.cache --mount=type=cache,target=/root/go \
    go tool martinelli build -o /out/app && mkdir /out/data /out/backups

# docker run -p 127.0.0.1:8080:8080 -v APP_NAME-data:/data -v APP_NAME-backups:/backups --stop-timeout 60 --env-file app.env APP_NAME
FROM gcr.io/distroless/static:nonroot
COPY --from=build /out/app /app
COPY --from=build --chown=nonroot /out/data /data
COPY --from=build --chown=nonroot /out/backups /backups
ENV HTTP=:8080 DATA=/data BACKUPS=/backups
VOLUME /data /backups
EXPOSE 8080
ENTRYPOINT ["/app"]
