// Package pairs_test has two things happen at once, on simulated time: features and events of a cluster's life, and starts from
// copies of directories that are not of one instant.
package pairs_test

import "flag"

var long = flag.Bool("long", false, "start from copies with 30 seeds for one ledger and 15 for several, and cut the power 30 times")
