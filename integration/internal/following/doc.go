// Package following tests, in simulated time, that the placement of grains follows their transactions.
package following
