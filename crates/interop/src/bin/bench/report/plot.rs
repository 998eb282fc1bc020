//! Draws plots as SVG. All axes are logarithmic, because the figures differ by factors.

use super::fit::Curve;
use crate::figures::{Spread, Value, number};

const WIDTH: f64 = 900.0;
const BETTER: &str = "#1f6fb2";
const WORSE: &str = "#c8551b";
const GRID: &str = "#e2e2e2";
const INK: &str = "#222222";

/// Maps values to positions.
struct Scale {
    low: f64,
    high: f64,
    from: f64,
    to: f64,
}

impl Scale {
    /// A scale that has room for all values, which must be positive, and for two ticks.
    fn over(values: impl Iterator<Item = f64>, from: f64, to: f64) -> Scale {
        let (low, high) =
            values.fold((f64::MAX, f64::MIN), |(low, high), it| (low.min(it), high.max(it)));
        let margin = (5.5 * low / high).sqrt().max(1.25);
        Scale { low: low / margin, high: high * margin, from, to }
    }

    fn at(&self, value: f64) -> f64 {
        self.from + (self.to - self.from) * (value / self.low).ln() / (self.high / self.low).ln()
    }

    /// Round values on the scale.
    fn ticks(&self) -> Vec<f64> {
        let steps: &[f64] = if self.high / self.low > 100.0 { &[1.0] } else { &[1.0, 2.0, 5.0] };
        let all = (-6..12).flat_map(|power| steps.iter().map(move |step| step * 10f64.powi(power)));
        all.filter(|it| (self.low..=self.high).contains(it)).collect()
    }
}

struct Svg(String);

impl Svg {
    fn new(title: &str, height: f64) -> Svg {
        // The background keeps the text readable on dark pages.
        let mut svg = Svg(format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\" \
             font-family=\"sans-serif\" font-size=\"12\" fill=\"{INK}\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
        ));
        svg.text((12.0, 22.0), "font-size=\"14\" font-weight=\"bold\"", title);
        svg
    }

    fn text(&mut self, (x, y): (f64, f64), style: &str, text: &str) {
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        self.0 += &format!("<text x=\"{x:.0}\" y=\"{y:.0}\" {style}>{text}</text>\n");
    }

    fn line(&mut self, points: &[(f64, f64)], colour: &str, width: f64) {
        let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        let points = points.join(" ");
        self.0 += &format!(
            "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"{width}\"/>\n"
        );
    }

    fn dot(&mut self, (x, y): (f64, f64), colour: &str, is_filled: bool) {
        let fill = if is_filled { colour } else { "white" };
        self.0 += &format!(
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\" fill=\"{fill}\" stroke=\"{colour}\" stroke-width=\"1.5\"/>\n"
        );
    }

    fn finish(self) -> String {
        self.0 + "</svg>\n"
    }
}

const RIGHT: &str = "text-anchor=\"end\"";
const CENTRED: &str = "text-anchor=\"middle\"";
const LEFT: &str = "text-anchor=\"start\"";

/// One line per ratio: a dot at its median, and a bar from its minimum to its maximum. A bound has a hollow dot.
pub fn ratios(title: &str, rows: &[(&str, Spread)]) -> String {
    let (top, step) = (40.0, 20.0);
    let bottom = top + step * rows.len() as f64;
    let mut svg = Svg::new(title, bottom + 48.0);
    let values = rows.iter().flat_map(|(_, it)| [it.min, it.max]).map(Value::number);
    let scale = Scale::over(values.chain([1.0]), 300.0, WIDTH - 130.0);
    for tick in scale.ticks() {
        let x = scale.at(tick);
        svg.line(&[(x, top), (x, bottom)], if tick == 1.0 { INK } else { GRID }, 1.0);
        svg.text((x, bottom + 16.0), CENTRED, &number(tick));
    }
    let legend = "times better than Kafka; left of the black line Kafka is better";
    svg.text((scale.from.midpoint(scale.to), bottom + 36.0), CENTRED, legend);
    for (at, (what, spread)) in rows.iter().enumerate() {
        let y = top + step * (at as f64 + 0.5);
        let colour = if spread.median.number() > 1.0 { BETTER } else { WORSE };
        let point = |value: Value| (scale.at(value.number()), y);
        svg.text((scale.from - 10.0, y + 4.0), RIGHT, what);
        svg.line(&[(scale.from, y), (scale.to, y)], GRID, 0.5);
        svg.line(&[point(spread.min), point(spread.max)], colour, 2.0);
        svg.dot(point(spread.median), colour, spread.median.is_exact());
        svg.text((scale.to + 10.0, y + 4.0), LEFT, &spread.median.to_string());
    }
    svg.finish()
}

/// One small plot among several.
#[derive(Debug)]
pub struct Panel {
    pub title: String,
    /// In ascending order of the size.
    pub points: Vec<(f64, f64)>,
    pub curve: Option<Curve>,
}

/// Small plots in a grid.
pub fn curves(title: &str, panels: &[Panel]) -> String {
    const COLUMNS: usize = 3;
    const SEGMENTS: i32 = 24;
    let (width, height) = (WIDTH / COLUMNS as f64, 175.0);
    let mut svg = Svg::new(title, 40.0 + height * panels.len().div_ceil(COLUMNS) as f64);
    for (at, panel) in panels.iter().enumerate() {
        let (Some((first, _)), Some((last, _))) = (panel.points.first(), panel.points.last())
        else {
            continue;
        };
        let (left, top) = (width * (at % COLUMNS) as f64, 40.0 + height * (at / COLUMNS) as f64);
        let sizes = (0..=SEGMENTS)
            .map(|it| first * (last / first).powf(f64::from(it) / f64::from(SEGMENTS)));
        let curve: Vec<(f64, f64)> = sizes.filter_map(|x| Some((x, panel.curve?.at(x)))).collect();
        let all = || panel.points.iter().chain(&curve);
        let xs = Scale::over(all().map(|it| it.0), left + 50.0, left + width - 22.0);
        let ys = Scale::over(all().map(|it| it.1), top + height - 34.0, top + 20.0);
        svg.text((left + 12.0, top + 10.0), "font-size=\"11\"", &panel.title);
        for tick in xs.ticks() {
            svg.line(&[(xs.at(tick), ys.from), (xs.at(tick), ys.to)], GRID, 1.0);
            svg.text((xs.at(tick), ys.from + 15.0), CENTRED, &number(tick));
        }
        for tick in ys.ticks() {
            svg.line(&[(xs.from, ys.at(tick)), (xs.to, ys.at(tick))], GRID, 1.0);
            svg.text((xs.from - 5.0, ys.at(tick) + 4.0), RIGHT, &number(tick));
        }
        let place = |(x, y): &(f64, f64)| (xs.at(*x), ys.at(*y));
        svg.line(&curve.iter().map(place).collect::<Vec<_>>(), BETTER, 1.5);
        for point in &panel.points {
            svg.dot(place(point), INK, true);
        }
    }
    svg.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_holds_its_values_and_has_ticks() {
        for values in [[3.0, 3.0], [0.004, 0.9], [1e4, 2e6], [55.0, 70.0], [1.3, 70.0]] {
            let scale = Scale::over(values.into_iter(), 0.0, 100.0);
            assert!(values.iter().all(|it| (1.0..99.0).contains(&scale.at(*it))), "{values:?}");
            assert!((2..8).contains(&scale.ticks().len()), "{values:?}");
        }
    }
}
