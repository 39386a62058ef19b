package main

import (
	"bytes"
	"cmp"
	"image/color"
	"math"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	shapes "gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

const pictureWidth, pictureHeight, margin = 560, 300, 10 // points

// The colours are by Okabe and Ito, and readers with colour blindness can tell them apart.
var (
	colours = []color.Color{color.RGBA{0, 114, 178, 255}, color.RGBA{213, 94, 0, 255}, color.RGBA{0, 158, 115, 255}}
	glyphs  = []shapes.GlyphDrawer{shapes.CircleGlyph{}, shapes.BoxGlyph{}, shapes.PyramidGlyph{}}
)

// A point is one load of one implementation.
type point struct {
	offered    float64 // commits a second
	p99        summary // microseconds
	overloaded bool
}

// A curve gives its points to package plotter, with p99 in milliseconds.
type curve []point

func (c curve) Len() int { return len(c) }

func (c curve) XY(i int) (x, y float64) { return c[i].offered, c[i].p99.median / 1000 }

func (c curve) YError(i int) (below, above float64) {
	p99 := c[i].p99
	return (p99.median - p99.low) / 1000, (p99.high - p99.median) / 1000
}

// curve leaves out the closed loop, which has no offered rate.
func (f *family) curve(impl string) (c curve) {
	for _, work := range f.works() {
		offered, p99 := summarize(f.values(work, impl, "offered/s")), summarize(f.values(work, impl, "p99-us"))
		if offered.n > 0 && p99.low > 0 {
			c = append(c, point{offered.median, p99, f.overloaded(work, impl)})
		}
	}
	slices.SortFunc(c, func(a, b point) int { return cmp.Compare(a.offered, b.offered) })
	return c
}

// picture returns an SVG of p99 over the offered rate, or nil if the family has no such samples.
func picture(f *family) ([]byte, error) {
	p, err := chart(f)
	if p == nil {
		return nil, err
	}
	canvas := vgsvg.New(pictureWidth, pictureHeight)
	paint(p, canvas)
	var svg bytes.Buffer
	if _, err := canvas.WriteTo(&svg); err != nil {
		return nil, err
	}
	// The font is not embedded, to keep the file small. Arial has the same widths.
	return bytes.ReplaceAll(svg.Bytes(), []byte("Liberation Sans"), []byte("Liberation Sans,Arial,sans-serif")), nil
}

// paint also makes the margin white, for pages with a dark background.
func paint(p *plot.Plot, canvas vg.CanvasSizer) {
	whole := shapes.New(canvas)
	whole.SetColor(color.White)
	whole.Fill(whole.Path())
	p.Draw(shapes.Crop(whole, margin, -margin, margin, -margin))
}

func chart(f *family) (*plot.Plot, error) {
	p := emptyChart()
	var all curve
	for i, impl := range f.impls() {
		c := f.curve(impl)
		if len(c) == 0 {
			continue
		}
		if top := summarize(f.values("load=max", impl, "commits/s")); top.n > 0 {
			impl += ", top rate " + number(top.median)
		}
		if err := addCurve(p, c, impl, i); err != nil {
			return nil, err
		}
		all = append(all, c...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	if overloaded := slices.DeleteFunc(all, func(p point) bool { return !p.overloaded }); len(overloaded) > 0 {
		rings, err := plotter.NewScatter(overloaded)
		if err != nil {
			return nil, err
		}
		rings.GlyphStyle = shapes.GlyphStyle{Color: color.Black, Radius: 6, Shape: shapes.RingGlyph{}}
		p.Add(rings)
		p.Legend.Add("overloaded", rings)
	}
	// The legend stands in the free space to the right of the last point. The latency axis spans whole powers of ten.
	p.X.Min, p.X.Max = 0, 1.55*p.X.Max
	p.Y.Min, p.Y.Max = math.Pow10(int(math.Floor(math.Log10(p.Y.Min)))), math.Pow10(int(math.Floor(math.Log10(p.Y.Max)))+1)
	return p, nil
}

func emptyChart() *plot.Plot {
	p := plot.New()
	// The title names the vertical axis. Package plot would shrink a logarithmic axis that has a label.
	p.Title.Text = "p99 of a Raft commit with TCP, fsync, 1 KiB and snapshots. A bar is the range of several runs."
	p.X.Label.Text = "offered commits a second"
	p.X.Tick.Marker = labelled{plot.DefaultTicks{}, number}
	p.Y.Tick.Marker = labelled{plot.LogTicks{}, milliseconds}
	p.Y.Scale = plot.LogScale{}
	p.Title.Padding = 8
	p.Legend.Top, p.Legend.YOffs, p.Legend.Padding = true, -6, 3
	p.Legend.Left, p.Legend.XOffs = true, 0.6*pictureWidth // the text follows its symbol, so a wider font covers nothing
	for _, style := range []*shapes.TextStyle{
		&p.Title.TextStyle, &p.X.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label, &p.Legend.TextStyle,
	} {
		style.Font.Variant, style.Font.Size = "Sans", 10
	}
	grid := plotter.NewGrid()
	grid.Vertical.Color, grid.Horizontal.Color = nil, color.Gray{225}
	p.Add(grid)
	return p
}

func addCurve(p *plot.Plot, c curve, label string, style int) error {
	line, points, err := plotter.NewLinePoints(c)
	if err != nil {
		return err
	}
	colour := colours[style%len(colours)]
	line.Color, line.Width = colour, vg.Points(1.5)
	points.GlyphStyle = shapes.GlyphStyle{Color: colour, Radius: 3, Shape: glyphs[style%len(glyphs)]}
	p.Add(line, points)
	p.Legend.Add(label, line, points)
	if repeated := slices.DeleteFunc(slices.Clone(c), func(p point) bool { return p.p99.n < 2 }); len(repeated) > 0 {
		bars, err := plotter.NewYErrorBars(repeated)
		if err != nil {
			return err
		}
		bars.Color, bars.CapWidth = colour, 8
		p.Add(bars)
	}
	return nil
}

// labelled changes the labels of a Ticker. It drops the ticks outside the axis, for which package plot would leave room.
type labelled struct {
	plot.Ticker
	label func(float64) string
}

func (t labelled) Ticks(low, high float64) (ticks []plot.Tick) {
	for _, tick := range t.Ticker.Ticks(low, high) {
		if !tick.IsMinor() {
			tick.Label = t.label(tick.Value)
		}
		if low <= tick.Value && tick.Value <= high {
			ticks = append(ticks, tick)
		}
	}
	return ticks
}

func milliseconds(ms float64) string { return duration(ms * 1e6) }
