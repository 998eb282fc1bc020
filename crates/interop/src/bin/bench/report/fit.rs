//! Fits a curve through measured points.

use crate::figures::number;

/// A law for a figure `y` at the size `x`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Curve {
    /// `y = base + slope · x`
    Line { base: f64, slope: f64 },
    /// `y = factor · x ^ exponent`
    Power { factor: f64, exponent: f64 },
}

impl Curve {
    /// The curve that is nearest to the points, which must be positive. `None` for fewer than three, because any curve
    /// fits those.
    pub fn fit(points: &[(f64, f64)]) -> Option<Curve> {
        if points.len() < 3 {
            return None;
        }
        let (log_factor, exponent) =
            least_squares(points.iter().map(|(x, y)| (x.ln(), y.ln(), 1.0)));
        let power = Curve::Power { factor: log_factor.exp(), exponent };
        // The weights make errors relative. Otherwise only the largest point would count.
        let (base, slope) = least_squares(points.iter().map(|(x, y)| (*x, *y, y.powi(-2))));
        let line = Curve::Line { base, slope };
        // A line that falls, or starts below zero, would predict negative costs.
        let is_line =
            base >= 0.0 && slope > 0.0 && line.deviation(points) < power.deviation(points);
        Some(if is_line { line } else { power })
    }

    /// The value at this size.
    pub fn at(self, x: f64) -> f64 {
        match self {
            Curve::Line { base, slope } => base + slope * x,
            Curve::Power { factor, exponent } => factor * x.powf(exponent),
        }
    }

    /// The size at which the curve rises to this value. `None` if it does not rise.
    pub fn reaches(self, y: f64) -> Option<f64> {
        match self {
            Curve::Line { base, slope } => Some(((y - base) / slope).max(0.0)),
            Curve::Power { factor, exponent } => {
                (exponent > 0.05).then(|| (y / factor).powf(exponent.recip()))
            }
        }
    }

    /// The largest distance of the curve from a point, as a share of that point's value.
    pub fn deviation(self, points: &[(f64, f64)]) -> f64 {
        points.iter().map(|(x, y)| (self.at(*x) / y - 1.0).abs()).fold(0.0, f64::max)
    }

    /// The formula, for an `x` that counts in steps of `unit`.
    pub fn formula(self, unit: f64) -> String {
        match self {
            Curve::Line { base, slope } => {
                format!("{} + {} · x", number(base), number(slope * unit))
            }
            Curve::Power { exponent, .. } => {
                format!("{} · x^{exponent:.2}", number(self.at(unit))).replace("-0.00", "0.00")
            }
        }
    }
}

/// Base and slope of the best line through points with weights.
fn least_squares(points: impl Iterator<Item = (f64, f64, f64)> + Clone) -> (f64, f64) {
    let sum = |term: &dyn Fn(f64, f64) -> f64| -> f64 {
        points.clone().map(|(x, y, weight)| weight * term(x, y)).sum()
    };
    let total = sum(&|_, _| 1.0);
    let (mean_x, mean_y) = (sum(&|x, _| x) / total, sum(&|_, y| y) / total);
    let slope = sum(&|x, y| (x - mean_x) * (y - mean_y)) / sum(&|x, _| (x - mean_x).powi(2));
    (mean_y - slope * mean_x, slope)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fit(law: fn(f64) -> f64) -> Curve {
        Curve::fit(&[1e4, 1e5, 3e5, 2e6].map(|x| (x, law(x)))).unwrap()
    }

    #[test]
    fn known_laws_are_found_and_inverted() {
        let (line, power) = (fit(|x| 20.0 + x / 5e3), fit(|x| 3.0 * (x / 1e6).powf(1.5)));
        assert_eq!(line.formula(1e6), "20 + 200 · x");
        assert_eq!(power.formula(1e6), "3 · x^1.50");
        assert_eq!(line.reaches(2020.0).map(number).unwrap(), "10,000,000");
        assert_eq!(power.reaches(24.0).map(number).unwrap(), "4,000,000");
    }

    #[test]
    fn a_falling_cost_stays_positive_and_reaches_no_limit() {
        let falling = fit(|x| 10.0 - x / 1e6);
        assert!(falling.at(1e8) > 0.0 && falling.reaches(20.0).is_none(), "{falling:?}");
        assert_eq!(Curve::fit(&[(1.0, 1.0), (2.0, 2.0)]), None);
    }
}
