// Package catalogue supplies what the wine sample works on: wines, the ratings
// that people gave them, and photographs of some of the bottles.
//
// [Load] reads a directory in the format of the X-Wines data set (slim edition):
//
//	wines.csv       one wine per line, a header row with at least WineID,
//	                WineName, Type, Country and WineryName
//	ratings.csv     one rating per line, a header row with at least UserID,
//	                WineID, Rating and Date
//	photos/ID.jpg   photographs of some of the wines
//
// The tables may also be compressed, as wines.csv.gz and ratings.csv.gz. Package table describes the accepted formats.
//
// Source: de Azambuja, R.X.; Morais, A.J.; Filipe, V. "X-Wines: A Wine Dataset
// for Recommender Systems and Machine Learning." Big Data and Cognitive Computing
// 2023, 7(1), 20. https://doi.org/10.3390/bdcc7010020.
//
// [Builtin] needs no files: it has a small list of real wines, and generates ratings and labels, deterministically from a seed.
//
// Loading is all or nothing. A file that is invalid or ambiguous is rejected as a whole, with an error that names the file, the
// line, the problem and what to do. A file that was truncated at the end of a row is detected only if it is compressed with gzip.
package catalogue
