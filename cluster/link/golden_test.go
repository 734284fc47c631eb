package link

import (
	"testing"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	decodetest.Golden(t, "AdminRequest", (*AdminRequest).Append, DecodeAdminRequest)
	decodetest.Golden(t, "AdminReply", (*AdminReply).Append, DecodeAdminReply)
	decodetest.Golden(t, "BackupRequest", (*BackupRequest).Append, DecodeBackupRequest)
	decodetest.Golden(t, "BackupReply", (*BackupReply).Append, DecodeBackupReply)
	decodetest.Golden(t, "CallRequest", (*CallRequest).Append, DecodeCallRequest)
	decodetest.Golden(t, "CallReply", (*CallReply).Append, DecodeCallReply)
	decodetest.Golden(t, "ChangesRequest", putChangesRequest, consumeChangesRequest)
	decodetest.Golden(t, "ChangesReply", putChangesReply, consumeChangesReply)
	decodetest.Golden(t, "Grant", AppendGrant, DecodeGrant)

	for op := OpPropose; op <= OpForgo; op++ {
		decodetest.Golden(t, "LeaderRequest", func(r LeaderRequest) []byte {
			r.Op = op
			return r.Append(nil)
		}, DecodeLeaderRequest)
	}

	decodetest.Golden(t, "LeaderReply", (*LeaderReply).Append, DecodeLeaderReply)
	decodetest.Golden(t, "Notice", Notice.Append, DecodeNotice)
	decodetest.Golden(t, "ObserverCalls", putObserverCalls, consumeObserverCalls)
	decodetest.Golden(t, "PlanRequest", PlanRequest.Append, DecodePlanRequest)
	decodetest.Golden(t, "PlanReply", PlanReply.Append, DecodePlanReply)
	decodetest.Golden(t, "ReadRequest", (*ReadRequest).Append, DecodeReadRequest)
	decodetest.Golden(t, "ReadReply", (*ReadReply).Append, DecodeReadReply)
	decodetest.Golden(t, "Revocation", Revocation.Append, DecodeRevocation)
	decodetest.Golden(t, "ReportRequest", ReportRequest.Append, DecodeReportRequest)
	decodetest.Golden(t, "Report", func(r Report) []byte {
		r.Ledgers.Count %= view.MaxLedgers
		return r.Append(nil)
	}, DecodeReport)
}
