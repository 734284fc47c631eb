// Package regions makes a cluster a region. It connects ledger 0 and the variables with the link of cluster/internal/region, and
// carries that link over HTTP. A silo without global variables and without settings has no [Regions], and runs nothing of this.
//
//	regions.go   the part; tells the ledger the settings and the global variables, while this silo leads it
//	state.go     what this silo's ledger says of its region; makes reads, writes and session tokens wait
//	write.go     writes outside of blocks, and their ids
//	pull.go      runs region.Links while this silo leads ledger 0, and opens its streams
//	report.go    describes the links, and finds their troubles
//	serve.go     answers the streams of other regions, on any silo
//	secret.go    the headers and frames of a stream, and what proves the secret
package regions
