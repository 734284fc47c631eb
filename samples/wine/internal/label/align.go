package label

import "math"

// This file aligns an upload with a known photograph, for steps 2 and 3 of the package comment. refine improves a warp by
// Gauss-Newton steps: equations sums the normal equations for a general affine map, project reduces them to the warp's five
// parameters, and solve solves them. correlation then scores the result.

// A warp maps a point of the upload to a point of the known photograph: it scales by sx and sy, rotates, and shifts. Coordinates
// are measured from the centre, with the height as 1, so that a warp is valid at any resolution. Rotating and cropping produce
// exactly these five parameters. A general affine map has a sixth, shear, which is poorly determined for labels with few vertical
// lines.
type warp struct {
	angle  float64 // radians
	sx, sy float64 // the fraction of the width and of the height that the upload shows
	dx, dy float64
}

func newWarp(degrees, sx, sy, dx, dy float64) warp {
	return warp{angle: degrees * math.Pi / 180, sx: sx, sy: sy, dx: dx, dy: dy}
}

// affine is the warp as (u,v) → (a·u+b·v+dx, c·u+d·v+dy).
type affine struct{ a, b, dx, c, d, dy float64 }

func (w warp) affine() affine {
	sin, cos := math.Sincos(w.angle)
	return affine{a: cos * w.sx, b: -sin * w.sy, dx: w.dx, c: sin * w.sx, d: cos * w.sy, dy: w.dy}
}

// plausible reports whether a hand-held camera could produce the warp. The bounds leave a margin around ±8° and crops of up to 10
// % per side. Without them, the refinement would distort an unrelated picture until it fits as well as possible.
func (w warp) plausible() bool {
	const maxAngle, maxShift = 13 * math.Pi / 180, 0.12
	return w.sx > 0.7 && w.sx < 1.15 && w.sy > 0.7 && w.sy < 1.15 &&
		math.Abs(w.angle) < maxAngle && math.Abs(w.dx) < maxShift && math.Abs(w.dy) < maxShift
}

// A level is one level of an image pyramid: a normalised picture at one resolution. For a known photograph, it also stores the
// gradients next to each value, for the alignment.
type level struct {
	p   plane
	gxy [][3]float32 // the value, and its horizontal and vertical gradients
}

func newLevel(p plane) level { return level{p: p} }

func newKnownLevel(p plane) level {
	l := level{p: p, gxy: make([][3]float32, len(p.v))}
	for y := range p.h {
		up, down := max(0, y-1), min(p.h-1, y+1)
		for x := range p.w {
			left, right := max(0, x-1), min(p.w-1, x+1)
			l.gxy[y*p.w+x] = [3]float32{
				p.v[y*p.w+x],
				(p.v[y*p.w+right] - p.v[y*p.w+left]) / float32(right-left),
				(p.v[down*p.w+x] - p.v[up*p.w+x]) / float32(down-up),
			}
		}
	}

	return l
}

// at interpolates the value and the gradients at a point inside the picture.
func (l *level) at(x, y float32) (p, gx, gy float32) {
	x0, y0 := min(int(x), l.p.w-2), min(int(y), l.p.h-2)
	fx, fy := x-float32(x0), y-float32(y0)
	top := l.gxy[y0*l.p.w+x0:][:2]
	bottom := l.gxy[(y0+1)*l.p.w+x0:][:2]
	w00 := (1 - fx) * (1 - fy)
	w01 := fx * (1 - fy)
	w10 := (1 - fx) * fy
	w11 := fx * fy
	a := &top[0]
	b := &top[1]
	c := &bottom[0]
	d := &bottom[1]

	return w00*a[0] + w01*b[0] + w10*c[0] + w11*d[0],
		w00*a[1] + w01*b[1] + w10*c[1] + w11*d[1],
		w00*a[2] + w01*b[2] + w10*c[2] + w11*d[2]
}

// maxStep limits one step of the refinement, as a fraction of the height, because the linear approximation is unreliable over
// larger distances.
const maxStep = 0.06

// The least-squares problem has seven unknowns: the five of the warp, gain and offset. Its equations are summed up for the six of
// an affine map, gain and offset.
const unknowns, affineUnknowns = 7, 8

// refine improves the warp of upload onto known by at most rounds Gauss-Newton
// steps. It reports false when the pictures have nothing in common there.
func refine(upload, known level, w warp, maxIterations int) (warp, bool) {
	for range maxIterations {
		normal, rhs := w.project(equations(upload.p, &known, w.affine()))
		s, ok := solve(&normal, rhs)
		gain := s[5]
		if !ok || gain < 0.1 {
			return w, false
		}

		// The system is linear in gain·step.
		var step [5]float64
		largest := 0.0
		for i := range step {
			step[i] = s[i] / gain
			largest = max(largest, math.Abs(step[i]))
		}

		if largest > maxStep {
			for i := range step {
				step[i] *= maxStep / largest
			}
		}

		w.angle += step[0]
		w.sx, w.sy = w.sx+step[1], w.sy+step[2]
		w.dx, w.dy = w.dx+step[3], w.dy+step[4]

		if !w.plausible() {
			return w, false
		}
		if largest < 0.0005 { // a twentieth of a pixel
			break
		}
	}

	return w, true
}

// project turns equations for an affine step into equations for a step of w, by
// the derivatives of the affine map.
func (w warp) project(affine [affineUnknowns][affineUnknowns]float64,
	affineRHS [affineUnknowns]float64) (normal [unknowns][unknowns]float64, rhs [unknowns]float64) {
	sin, cos := math.Sincos(w.angle)
	derivative := [unknowns][affineUnknowns]float64{ // of a, b, dx, c, d, dy, gain, offset
		{-sin * w.sx, -cos * w.sy, 0, cos * w.sx, -sin * w.sy, 0, 0, 0},
		{cos, 0, 0, sin, 0, 0, 0, 0},
		{0, -sin, 0, 0, cos, 0, 0, 0},
		{0, 0, 1, 0, 0, 0, 0, 0},
		{0, 0, 0, 0, 0, 1, 0, 0},
		{0, 0, 0, 0, 0, 0, 1, 0},
		{0, 0, 0, 0, 0, 0, 0, 1},
	}

	for i, di := range derivative {
		for m, x := range di {
			rhs[i] += x * affineRHS[m]
		}

		for k := i; k < unknowns; k++ {
			for m, x := range di {
				for n, y := range derivative[k] {
					normal[i][k] += x * y * affine[min(m, n)][max(m, n)]
				}
			}
		}
	}

	return normal, rhs
}

// equations sums up the normal equations of
//
//	upload(u,v) = gain·known(w(u,v)) + ∇known·J·gain·step + offset
//
// over the points that both pictures have. Their unknowns are gain·step (six), gain and offset; only the upper half of the matrix
// is set. v is the same along a row, so it is multiplied in once per row.
//
// In the names of the sums, x and y stand for the gradients, k for the value of the known photograph, and q for that of the
// upload (the query image). A leading s stands for "sum of".
func equations(p plane, known *level, w affine) (normal [affineUnknowns][affineUnknowns]float64, rhs [affineUnknowns]float64) {
	scale := float64(p.h)
	cx, cy := float64(p.w-1)/2, float64(p.h-1)/2
	maxX, maxY := float64(p.w-1), float64(p.h-1)
	for y := range p.h {
		v := (float64(y) - cy) / scale
		var xx, xxu, xxuu, xy, xyu, xyuu, yy, yyu, yyuu float64 // products of the gradients with each other
		var xk, xku, yk, yku, sx, sxu, sy, syu float64          // products of the gradients with the value and with 1
		var kk, sk, n, xq, xqu, yq, yqu, kq, sq float64
		for x, value := range p.v[y*p.w : (y+1)*p.w] {
			u := (float64(x) - cx) / scale
			kx := (w.a*u+w.b*v+w.dx)*scale + cx
			ky := (w.c*u+w.d*v+w.dy)*scale + cy
			if kx < 0 || ky < 0 || kx > maxX || ky > maxY {
				continue
			}

			k32, gx32, gy32 := known.at(float32(kx), float32(ky))
			k := float64(k32)
			gx := float64(gx32) * scale
			gy := float64(gy32) * scale
			q := float64(value)
			gxu, gyu := gx*u, gy*u
			xx = xx + gx*gx
			xxu = xxu + gx*gxu
			xxuu = xxuu + gxu*gxu
			xy = xy + gx*gy
			xyu = xyu + gx*gyu
			xyuu = xyuu + gxu*gyu
			yy = yy + gy*gy
			yyu = yyu + gy*gyu
			yyuu = yyuu + gyu*gyu
			xk = xk + gx*k
			xku = xku + gxu*k
			yk = yk + gy*k
			yku = yku + gyu*k
			sx = sx + gx
			sxu = sxu + gxu
			sy = sy + gy
			syu = syu + gyu
			kk = kk + k*k
			sk = sk + k
			n = n + 1
			xq = xq + gx*q
			xqu = xqu + gxu*q
			yq = yq + gy*q
			yqu = yqu + gyu*q
			kq = kq + k*q
			sq = sq + q
		}

		for i, row := range [affineUnknowns][affineUnknowns]float64{
			{xxuu, xxu * v, xxu, xyuu, xyu * v, xyu, xku, sxu},
			{0, xx * v * v, xx * v, xyu * v, xy * v * v, xy * v, xk * v, sx * v},
			{0, 0, xx, xyu, xy * v, xy, xk, sx},
			{0, 0, 0, yyuu, yyu * v, yyu, yku, syu},
			{0, 0, 0, 0, yy * v * v, yy * v, yk * v, sy * v},
			{0, 0, 0, 0, 0, yy, yk, sy},
			{0, 0, 0, 0, 0, 0, kk, sk},
			{0, 0, 0, 0, 0, 0, 0, n},
		} {
			for k := i; k < affineUnknowns; k++ {
				normal[i][k] += row[k]
			}
		}

		for i, r := range [affineUnknowns]float64{xqu, xq * v, xq, yqu, yq * v, yq, kq, sq} {
			rhs[i] += r
		}
	}

	return normal, rhs
}

// solve solves a·x = b by Cholesky decomposition. a is symmetric, and only its upper half is given.
func solve(a *[unknowns][unknowns]float64, b [unknowns]float64) ([unknowns]float64, bool) {
	for i := range unknowns {
		a[i][i] = a[i][i]*1.0001 + 1e-9
	}

	var l [unknowns][unknowns]float64
	for i := range unknowns {
		for k := 0; k <= i; k++ {
			s := a[k][i]
			for m := range k {
				s -= l[i][m] * l[k][m]
			}

			if i != k {
				l[i][k] = s / l[k][k]
				continue
			}

			if !(s > 0) {
				return b, false
			}

			l[i][i] = math.Sqrt(s)
		}
	}

	for i := range unknowns {
		for m := range i {
			b[i] -= l[i][m] * b[m]
		}
		b[i] /= l[i][i]
	}

	for i := unknowns - 1; i >= 0; i-- {
		for m := i + 1; m < unknowns; m++ {
			b[i] -= l[m][i] * b[m]
		}
		b[i] /= l[i][i]
	}

	return b, true
}

// correlation returns the correlation, from -1 to 1, of the upload with the known photograph under the warp, over the area that
// both show. The letters q, k and s have the same meanings as in equations.
func correlation(upload, known plane, mapping warp) float64 {
	w := mapping.affine()
	scale := float64(upload.h)
	cx, cy := float64(upload.w-1)/2, float64(upload.h-1)/2
	var n, sq, sk, sqq, skk, sqk float64
	for y := range upload.h {
		v := (float64(y) - cy) / scale
		for x := range upload.w {
			u := (float64(x) - cx) / scale
			kx := (w.a*u+w.b*v+w.dx)*scale + cx
			ky := (w.c*u+w.d*v+w.dy)*scale + cy
			if kx < 0 || ky < 0 || kx > float64(upload.w-1) || ky > float64(upload.h-1) {
				continue
			}

			q, k := float64(upload.v[y*upload.w+x]), float64(known.at(float32(kx), float32(ky)))
			n++
			sq = sq + q
			sk = sk + k
			sqq = sqq + q*q
			skk = skk + k*k
			sqk = sqk + q*k
		}
	}

	if n < float64(len(upload.v))/2 {
		return 0
	}

	vq, vk := sqq-sq*sq/n, skk-sk*sk/n
	if vq <= 1e-6 || vk <= 1e-6 {
		return 0
	}

	return (sqk - sq*sk/n) / math.Sqrt(vq*vk)
}
