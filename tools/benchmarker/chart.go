package main

import (
	"fmt"
	"html"
	"math"
)

const (
	chartWidth, rowHeight = 860, 20
	// The axis is logarithmic, and bars end at its limits.
	axisCenter, doublingWidth, maxDoublings = 570, 54, 4
)

func axisPosition(ratio float64) int {
	return axisCenter + int(doublingWidth*math.Max(-maxDoublings, math.Min(maxDoublings, math.Log2(ratio))))
}

func svgText(x, y int, attributes, text string) string {
	return fmt.Sprintf(`<text x="%d" y="%d" %s>%s</text>`+"\n", x, y+4, attributes, html.EscapeString(text))
}

func svgLine(x1, y1, x2, y2, width int, color string) string {
	return fmt.Sprintf(`<path d="M%d %dL%d %d" stroke-width="%d" stroke="%s"/>`+"\n", x1, y1, x2, y2, width, color)
}

func (c comparison) bar(y int) string {
	median, color := c.ratios.quantile(0.5), "#5b9bd5"
	if median < 1 {
		color = "#ed8b3c"
	}
	return svgText(28, y, "", c.title) + svgLine(axisCenter, y, axisPosition(median), y, 13, color) +
		svgLine(axisPosition(c.ratios.quantile(0)), y, axisPosition(c.ratios.quantile(1)), y, 2, "#222") +
		svgText(chartWidth-16, y, `text-anchor="end"`, formatNumber(median))
}

func (r *results) chart() string {
	const top = 3 * rowHeight
	bars, y := "", top
	for _, g := range groups() {
		hasTitle := false
		for _, c := range r.compare(g) {
			if len(c.ratios) == 0 {
				continue
			}
			if !hasTitle {
				bars += svgText(16, y+6, `font-weight="bold"`, g.title)
				y, hasTitle = y+6+rowHeight, true
			}
			bars += c.bar(y)
			y += rowHeight
		}
	}
	axis := svgText(16, rowHeight, "", "Bars: median ratio. Lines: range of the rounds.") +
		svgText(axisCenter-12, rowHeight, `text-anchor="end"`, "← etcd "+r.Setup.EtcdVersion+" is better") +
		svgText(axisCenter+12, rowHeight, "", "etclite "+r.Setup.Version+" is better →")
	for n := -maxDoublings; n <= maxDoublings; n++ {
		x, label := axisCenter+n*doublingWidth, fmt.Sprint(math.Exp2(math.Abs(float64(n))))
		if n < 0 {
			label = "1/" + label
		}
		axis += svgLine(x, top, x, y, 1, "#ddd") + svgText(x, top-12, `text-anchor="middle"`, label)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif"
font-size="13"><rect width="100%%" height="100%%" fill="#fff"/>
%s</svg>
`, chartWidth, y+10, axis+bars+svgLine(axisCenter, top, axisCenter, y, 1, "#222"))
}
