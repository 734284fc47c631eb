// Package label identifies the wine in a photograph of a bottle.
//
// An [Index] holds one photograph for each known wine. [Index.Match] compares an upload with all of them and returns the matching
// wine, or reports that there is none. The upload may be rotated by a few degrees, cropped, lighter or darker, noisy and
// compressed, but must show the label from about the same distance.
//
// # How it works
//
// Every picture is reduced to 60 x 80 grey values, and each value is replaced by how far it lies above or below its
// neighbourhood, in units of the contrast there. That removes brightness, shadows and glare, and leaves edges and lettering.
//
//  1. Coarse: a 20 x 26 version is correlated with 80 versions of each known photograph, which are rotated, cropped and shifted in
//     advance.
//  2. Fine: for the best few, the rotation, the two scales and the shift that map the upload onto the known photograph are
//     refined by least squares, with a gain and an offset (Lucas and Kanade, "An Iterative Image Registration Technique", 1981),
//     first at 30 x 40, then at 60 x 80.
//  3. The result is the wine with the highest correlation after alignment. Alignments that are implausible for a hand-held camera
//     are discarded, and a correlation below [Threshold] is reported as unknown.
//
// [Disturb] generates such uploads from a photograph. [Noise], [Gradient] and [Text] generate pictures that show no label at all.
// All four are for demonstrations and tests.
package label
