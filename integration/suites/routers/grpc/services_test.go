package grpc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/grpcgrain"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/orders"
	"github.com/martinelli-go/martinelli/integration/internal/orders/pb"
)

// requireStatus compares an error with what a plain gRPC server would send for a failure of package orders.
func requireStatus(t *testing.T, failure string, err error) {
	t.Helper()
	want := status.Convert(orders.Failure(failure)).Proto()
	got := status.Convert(err).Proto()
	require.True(t, proto.Equal(want, got), "%s: want %v, got %v", failure, want, got)
}

// Of three silos, one has the grain. So each case is a local and a remote call.
func TestStatusesSurviveEveryHop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, orders.Grains())
		ctx := withMetadata(t, "grain-key", "feed")

		for i := range 3 {
			grain := orders.GetOrders(c.Silo(i), 7)
			feed := orders.GetFeed(c.Silo(i), "feed")
			client := dialOrders(t, c.Silo(i))

			for _, failure := range []string{"status", "wrapped", "sentinel", "struct"} {
				request := script(7, failure, 2)

				_, err := grain.Fail(ctx, request)
				requireStatus(t, failure, err)
				require.EqualError(t, err, orders.Failure(failure).Error())
				_, err = feed.Fail(ctx, request)
				requireStatus(t, failure, err)
				_, err = orders.GetOrders(c, 7).Fail(ctx, request)
				requireStatus(t, failure, err)

				for _, err = range grpcgrain.Stream(ctx, grain.List, request) {
				}
				requireStatus(t, failure, err)

				_, err = client.Fail(ctx, request)
				requireStatus(t, failure, err)
				_, err = client.feed.Fail(ctx, request)
				requireStatus(t, failure, err)

				for _, count := range []int32{0, 2} {
					received, err := drain(client.List(ctx, script(7, failure, count)))
					require.EqualValues(t, count, received)
					requireStatus(t, failure, err)

					received, err = drain(client.feed.FollowOrders(ctx, script(7, failure, count)))
					require.EqualValues(t, count, received)
					requireStatus(t, failure, err)
				}
			}

			_, err := feed.Fail(ctx, script(7, "sentinel", 0))
			require.ErrorIs(t, err, orders.ErrClosed)
			_, err = feed.Fail(ctx, script(7, "struct", 0))
			require.ErrorAs(t, err, new(*orders.SoldOut))

			// A status that cannot be sent whole keeps its code.
			_, err = client.Fail(ctx, script(7, "huge", 0))
			requireCode(t, codes.NotFound, "ää", err)
			require.Empty(t, status.Convert(err).Details())
			_, err = client.Fail(ctx, script(7, "binary", 0))
			requireCode(t, codes.DataLoss, "\uFFFD", err)

			_, err = client.Fail(ctx, script(7, "plain", 0))
			requireCode(t, codes.FailedPrecondition, "no status", err)
			_, err = client.Unwritten(ctx, &pb.Order{OrderId: 7})
			requireCode(t, codes.Unimplemented, "Unwritten", err)
		}
	})
}

func TestStatusesHideAddressesFromUntrustedCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, orders.Grains())
		client := dialOrders(t, c.Silo(0))
		bySession := orders.GetOrders(dialSession(t, c.Silo(0)), 7)
		request := script(7, "address", 1)

		all := make([]error, 4)
		_, all[0] = client.Fail(t.Context(), request)
		_, all[1] = drain(client.List(t.Context(), request))
		_, all[2] = bySession.Fail(t.Context(), request)
		for _, all[3] = range grpcgrain.Stream(t.Context(), bySession.List, request) {
		}

		for _, err := range all {
			require.Equal(t, codes.Internal, status.Code(err), err)
			require.Regexp(t, `^cannot reach \[see \w+ in the silo's log\]$`, status.Convert(err).Message())
		}
		require.NotContains(t, postJSON(client.api, "/grains/orders.Orders/7/Fail", `[{"failure": "address"}]`), "grpcStatus")
	})
}

// The builds of a rolling upgrade have a table with the status, or one without.
func TestBuildsWithAndWithoutStatusesUnderstandEachOther(t *testing.T) {
	t.Parallel()
	sent := orders.Failure("status")

	for _, old := range []*wire.ErrorTable{nil, {Transparent: true}} {
		table := grpcgrain.ErrorTable(old)
		requireStatus(t, "status", wire.DecodeError(wire.AppendMethodError(nil, sent, table), table))

		for _, pair := range [][2]*wire.ErrorTable{{old, table}, {table, old}} {
			received := wire.DecodeError(wire.AppendMethodError(nil, sent, pair[0]), pair[1])
			require.EqualError(t, received, sent.Error())
			require.Equal(t, codes.Unknown, status.Code(received))
		}
	}
}

func TestServicesFindTheirGrains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, orders.Grains())
		client := dialOrders(t, c.Silo(0))
		placed := func(key string) int32 {
			order, err := client.Describe(withMetadata(t, "x-order", key), &emptypb.Empty{})
			require.NoError(t, err)
			require.Equal(t, key, fmt.Sprint(order.GetOrderId()))
			return order.GetCounts()["placed"]
		}

		// JSON would lose the field of a later client, and refuse this time.
		order := &pb.Order{OrderId: -7, PlacedAt: &timestamppb.Timestamp{Seconds: 1 << 60}, Counts: map[string]int32{"placed": 1}}
		order.ProtoReflect().SetUnknown(wire.AppendString(nil, 99, "later"))
		returned, err := client.Place(withMetadata(t, "x-order", "8"), order)
		require.NoError(t, err)
		require.True(t, proto.Equal(order, returned), returned)
		require.EqualValues(t, 1, placed("-7"))
		require.Zero(t, placed("8"), "the field decides")

		require.Contains(t, postJSON(client.rpc, "/orders.v1.Orders/Place", `{"orderId": "8"}`), `"placed"`)
		_, err = client.feed.Enqueue(withMetadata(t, "grain-key-bin", "größer"), &pb.Order{OrderId: 8})
		require.NoError(t, err)
		c.Advance(time.Minute)
		require.EqualValues(t, 2, placed("8"))

		_, err = client.Fail(t.Context(), script(7, "", 0))
		require.NoError(t, err, "a nil response is empty")

		_, err = client.Place(t.Context(), &pb.Order{})
		requireCode(t, codes.InvalidArgument, "order_id: this field names the grain", err)
		_, err = drain(client.List(t.Context(), &pb.Script{}))
		requireCode(t, codes.InvalidArgument, "order.order_id: this field names the grain", err)
		_, err = client.Describe(t.Context(), &emptypb.Empty{})
		requireCode(t, codes.InvalidArgument, "metadata x-order", err)
		_, err = client.Describe(withMetadata(t, "x-order", "seven"), &emptypb.Empty{})
		requireCode(t, codes.InvalidArgument, "seven", err)

		upload, err := client.feed.Upload(t.Context())
		require.NoError(t, err)
		_, err = upload.CloseAndRecv()
		requireCode(t, codes.Unimplemented, "orders.v1.Feed.Upload takes a stream", err)
		chat, err := client.feed.Chat(t.Context())
		require.NoError(t, err)
		_, err = chat.Recv()
		requireCode(t, codes.Unimplemented, "orders.v1.Feed.Chat takes a stream", err)
		_, err = client.feed.Missing(t.Context(), &pb.Order{})
		requireCode(t, codes.Unimplemented, "orders.v1.Feed.Missing is not a method of orders.Feed", err)
	})
}

// A field of a oneof, like an optional one, can be present and empty.
func TestAnEmptyKeyFieldIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, orders.Grains())
		api := dialOrders(t, c.Silo(0)).api

		for _, field := range []string{"card", "voucher"} {
			service := grpcapi.Service{Name: "orders.v1.Feed", Kind: "orders.Feed", KeyFields: []string{field}}
			rpc, err := grpcapi.NewWithServices(api, grpcapi.Config{Grains: orders.Grains()}, service)
			require.NoError(t, err)

			enqueue := func(key string) string {
				return postJSON(rpc, "/orders.v1.Feed/Enqueue", fmt.Sprintf(`{"orderId": "7", %q: %q}`, field, key))
			}
			require.JSONEq(t, "{}", enqueue("visa"))
			require.Contains(t, enqueue(""), "this field names the grain")
		}
	})
}

func TestServicesKeepRulesAndLimits(t *testing.T) {
	t.Parallel()
	own := func(_ context.Context, r rules.Request[int64]) (bool, error) {
		return fmt.Sprint(r.Key) == r.Principal, nil
	}
	short := func(_ context.Context, _ rules.Request[int64], s *pb.Script) (bool, error) {
		return s.GetCount() < 5, nil
	}

	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{
			Silos: 2, Grains: orders.Grains(),
			Rules: []rules.Rule{
				rules.Call(orders.GetOrders, orders.Orders.Place, own),
				rules.Call(orders.GetOrders, orders.Orders.Fail, own),
				rules.CallWith(orders.GetOrders, orders.Orders.List, own, short),
			},
			QuotaOf: func(principal string) silo.Quota {
				return map[string]silo.Quota{"9": {Memory: strictMemory}}[principal]
			},
		})
		client := dialOrders(t, c.Silo(0))
		ctx := withMetadata(t, "authorization", "Bearer 7", "grain-key", "7", "x-order", "7")

		for _, size := range []int{1, 100_000} {
			voucher := &pb.Order_Voucher{Voucher: make([]byte, size)}
			_, err := client.Place(ctx, &pb.Order{OrderId: 7, Payment: voucher})
			require.NoError(t, err)
			_, err = client.Place(ctx, &pb.Order{OrderId: 8, Payment: voucher})
			requireCode(t, codes.PermissionDenied, "", err)
		}

		received, err := drain(client.List(ctx, script(7, "", 4)))
		require.NoError(t, err)
		require.Equal(t, 4, received)
		for _, request := range []*pb.Script{script(7, "", 5), script(8, "", 1)} {
			_, err = drain(client.List(ctx, request))
			requireCode(t, codes.PermissionDenied, "", err)
		}

		_, err = client.Place(withMetadata(t, "authorization", "Bearer bad"), &pb.Order{OrderId: 7})
		requireCode(t, codes.Unauthenticated, "", err)
		_, err = client.Place(ctx, &pb.Order{OrderId: 7, Payment: &pb.Order_Voucher{Voucher: make([]byte, 1<<20)}})
		requireCode(t, codes.ResourceExhausted, "at most", err)

		// Two bytes stand for a whole line.
		emptyLines := &pb.Order{OrderId: 9}
		emptyLines.ProtoReflect().SetUnknown([]byte(strings.Repeat(string(protowire.AppendBytes([]byte{3<<3 | 2}, nil)), 350_000)))
		_, err = client.Place(withMetadata(t, "authorization", "Bearer 9"), emptyLines)
		requireCode(t, codes.ResourceExhausted, "Memory", err)

		notUTF8 := &wrapperspb.BytesValue{}
		notUTF8.ProtoReflect().SetUnknown(wire.AppendString([]byte{1 << 3, 7}, 6, "\xff"))
		err = client.connection.Invoke(ctx, pb.Orders_Place_FullMethodName, notUTF8, &pb.Order{})
		requireCode(t, codes.InvalidArgument, "UTF-8", err)

		hasty, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = client.Fail(hasty, script(7, "slow", 0))
		requireCode(t, codes.DeadlineExceeded, "", err)
		c.Advance(time.Minute)
	})
}

func TestServicesKeepIdempotencyKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, orders.Grains())

		// The client writes the entries of this map in another order each time.
		order := &pb.Order{OrderId: 7, Counts: map[string]int32{}}
		for n := range int32(20) {
			order.Counts[fmt.Sprint(n)] = n
		}

		for i := range 3 {
			client := dialOrders(t, c.Silo(i))

			returned, err := client.Place(withMetadata(t, "idempotency-key", "place"), order)
			require.NoError(t, err)
			require.EqualValues(t, 1, returned.GetCounts()["placed"])

			_, err = client.Fail(withMetadata(t, "idempotency-key", "fail"), script(7, "status", 0))
			requireStatus(t, "status", err)

			_, err = client.Place(withMetadata(t, "idempotency-key", "place"), &pb.Order{OrderId: 8})
			requireCode(t, codes.FailedPrecondition, "key", err)

			c.Kill(i)
			c.Restart(i)
			c.Settle()
		}
	})
}

func TestAStreamEndsWithItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 2, orders.Grains())

		// The method goes on sending, and then fails. Neither may reach the loop.
		for i := range 2 {
			var received []int64
			for order, err := range grpcgrain.Stream(t.Context(), orders.GetOrders(c.Silo(i), 7).List, script(7, "status", 5000)) {
				require.NoError(t, err)
				received = append(received, order.GetOrderId())
				if len(received) == 2 {
					break
				}
			}
			require.Equal(t, []int64{0, 1}, received)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var last error
		for _, last = range grpcgrain.Stream(ctx, orders.GetOrders(c, 7).List, script(7, "", 1)) {
		}
		require.True(t, errors.Is(last, context.Canceled) && errors.Is(last, grains.ErrNotExecuted), last)
	})
}

func TestMessagesAsStandardJSON(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		api := dialOrders(t, graintest.Start(t, 1, orders.Grains()).Silo(0)).api
		const place = "/grains/orders.Plain/7/Place"

		const order = `{"orderId":"9007199254740993","stage":"PAID","lines":[{"item":"tea\n","weight":"NaN"},{}],"counts":{"a":0},` +
			`"placedAt":"2026-01-02T03:04:05Z","cardNumber":"","replaces":{"stage":5,"voucher":"AQI="},"note":[null,{"a":1}]}`
		require.Equal(t, order+"\n", postJSON(api, place, `{"order": `+order+`}`))
		require.Equal(t, `{"orderId":"1"}`+"\n", postJSON(api, place, `[{"order_id": 1, "stage": 0}]`))
		require.Equal(t, "{}\n", postJSON(api, place, `[{}]`))
		require.Equal(t, "null\n", postJSON(api, place, `[null]`))
		require.Contains(t, postJSON(api, "/grains/orders.Orders/7/List", `{"request": {"count": 2}}`), "data: {\"value\":{\"orderId\":\"1\"}}\n\n")

		for _, invalid := range []string{
			`{"ordrId": 1}`,
			`{"stage": "LOST"}`,
			`"CAE="`,
			strings.Repeat(`{"replaces":`, 200) + "{}" + strings.Repeat("}", 200),
		} {
			require.Regexp(t, `"status":400.*"fate":"not-run","field":"order`, postJSON(api, place, `{"order": `+invalid+`}`))
		}
	})
}

func TestServicesThatDoNotFitAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	const name, kind = "orders.v1.Orders", "orders.Orders"

	for want, services := range map[string][]grpcapi.Service{
		"no such service":              {{Name: "Orders", Kind: kind}},
		"listed twice":                 {{Name: name, Kind: kind}, {Name: name, Kind: kind}},
		`no kind "Orders"`:             {{Name: name, Kind: "Orders"}},
		"Write //grain:grpc":           {{Name: name, Kind: "orders.Plain"}},
		"has none of its methods":      {{Name: "orders.v1.Feed", Kind: "orders.Plain"}},
		`from the field "orderId"`:     {{Name: name, Kind: kind, KeyFields: []string{"orderId"}}},
		`"lines.item" cannot hold`:     {{Name: name, Kind: kind, KeyFields: []string{"lines.item"}}},
		`"order" cannot hold`:          {{Name: name, Kind: kind, KeyFields: []string{"order"}}},
		"argument, a orders.v1.Script": {{Name: "orders.v1.WrongRequest", Kind: kind}},
		"return a orders.v1.Script":    {{Name: "orders.v1.WrongResponse", Kind: kind}},
		"returns a stream":             {{Name: "orders.v1.WrongStream", Kind: kind}},
	} {
		_, err := grpcapi.NewWithServices(http.NotFoundHandler(), grpcapi.Config{Grains: orders.Grains()}, services...)
		require.ErrorContains(t, err, want)
	}
}
