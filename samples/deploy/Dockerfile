# Build it from the root of the repository: docker build -f samples/deploy/Dockerfile -t visits .
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -o /visits ./samples/deploy && CGO_ENABLED=0 go build -o /siloctl ./cluster/siloctl

FROM gcr.io/distroless/static:nonroot
COPY --from=build /visits /visits
COPY --from=build /siloctl /usr/local/bin/siloctl
ENTRYPOINT ["/visits"]
