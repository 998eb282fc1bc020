//! Forecasts a load by the hour of the week.
//!
//! The load of most topics repeats every day and every week, and grows slowly. So a forecast has three parts: the present
//! level, its growth per hour, and a profile with the usual load of each hour of the week relative to the level. All three
//! follow the newest values, and forget old ones (Holt and Winters' exponential smoothing, multiplicative).
//!
//! The simplest forecast is the load at the same hour of last week. The day-ahead error of both forecasts is measured,
//! so that an operator sees which is better.

/// The length of a profile.
pub const HOURS_OF_WEEK: usize = 168;
/// Forecasts are compared with the actual load a day later.
const AHEAD: u64 = 24;
/// The weight of a new value: for the level, for its growth, and for the profile of its hour.
const LEVEL: f64 = 0.03;
const GROWTH: f64 = 0.002;
const PROFILE: f64 = 0.25;
/// The weight of a new error. It follows about the last week.
const ERROR: f64 = 0.006;
/// A forecast is at most this many times the highest load of the last week. After a pause or a jump, level and profile both
/// learn the change, and their product is far too high.
const ABOVE_LAST_WEEK_MAX: f64 = 1.5;
/// In the first week, a gap of up to this many hours counts as the load after it. A restart of the balancer causes one.
const GAP_MAX: u64 = 12;
/// A placeholder for a forecast that was not made.
const UNKNOWN: f32 = -1.0;

/// The mean errors of two forecasts, a day ahead, in the unit of the load.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ForecastErrors {
    /// Of this forecast.
    pub own: f64,
    /// Of "the same hour of last week".
    pub last_week: f64,
}

/// The forecast of one load.
#[derive(Clone, PartialEq, Debug)]
pub struct Forecast {
    /// The last hour with a value, counted from 1970.
    hour: u64,
    /// Number of hours with a value.
    known: u64,
    level: f64,
    /// Change of the level per hour.
    growth: f64,
    /// Relative to the level.
    profile: Vec<f32>,
    /// The last value of each hour of the week.
    last_week: Vec<f32>,
    /// The forecasts for the next 24 hours, each made a day before its hour.
    promised: Vec<f32>,
    errors: Option<ForecastErrors>,
}

fn slot(hour: u64) -> usize {
    (hour % HOURS_OF_WEEK as u64) as usize
}

fn slot_of_day(hour: u64) -> usize {
    (hour % AHEAD) as usize
}

impl Forecast {
    /// Begins with the mean load of an hour, counted from 1970.
    pub fn new(hour: u64, load: f64) -> Forecast {
        let mut forecast = Forecast {
            hour: hour.saturating_sub(1),
            known: 0,
            level: 0.0,
            growth: 0.0,
            profile: vec![1.0; HOURS_OF_WEEK],
            last_week: vec![0.0; HOURS_OF_WEEK],
            promised: vec![UNKNOWN; AHEAD as usize],
            errors: None,
        };
        forecast.add(hour, load);
        forecast
    }

    /// Adds the mean load of an hour. Does nothing if that hour is not newer than the last one.
    pub fn add(&mut self, hour: u64, load: f64) {
        if hour <= self.hour || !load.is_finite() || load < 0.0 {
            return;
        }
        let is_filled =
            (1..HOURS_OF_WEEK as u64).contains(&self.known) && hour - self.hour <= GAP_MAX + 1;
        if is_filled {
            (self.hour + 1..hour).for_each(|missed| self.learn(missed, load));
        }
        if hour > self.hour + 1 {
            self.promised.fill(UNKNOWN);
        }
        self.measure_errors(hour, load);
        self.learn(hour, load);
        self.promised[slot_of_day(hour)] =
            self.own_at(hour + AHEAD).map_or(UNKNOWN, |it| it as f32);
    }

    fn learn(&mut self, hour: u64, load: f64) {
        let at = slot(hour);
        let passed = (hour - self.hour) as f64;
        self.hour = hour;
        self.known += 1;
        if self.known <= HOURS_OF_WEEK as u64 {
            // The first week shows level and profile.
            self.last_week[at] = load as f32;
            self.level += (load - self.level) / self.known as f64;
            if self.known == HOURS_OF_WEEK as u64 && self.level > 0.0 {
                let relative = |it: &f32| (f64::from(*it) / self.level) as f32;
                self.profile = self.last_week.iter().map(relative).collect();
            }
            return;
        }
        self.last_week[at] = load as f32;
        let usual = f64::from(self.profile[at]);
        let expected = self.level + self.growth * passed;
        if usual > 0.05 {
            let level = expected + LEVEL * (load / usual - expected);
            self.growth += GROWTH * ((level - self.level) / passed - self.growth);
            self.level = level.max(0.0);
        }
        if self.level > 0.0 {
            self.profile[at] += (PROFILE * (load / self.level - usual)) as f32;
        } else {
            // There was no load for a long time.
            self.level = load;
        }
    }

    /// The load at a later hour; `None` before a week is known. Returns last week's load as long as that predicts better.
    pub fn at(&self, hour: u64) -> Option<f64> {
        match self.errors {
            Some(errors) if errors.own > errors.last_week => {
                Some(f64::from(self.last_week[slot(hour)]))
            }
            _ => self.own_at(hour),
        }
    }

    fn own_at(&self, hour: u64) -> Option<f64> {
        let later = hour.saturating_sub(self.hour) as f64;
        let is_known = self.known >= HOURS_OF_WEEK as u64;
        is_known.then(|| {
            let highest = f64::from(self.last_week.iter().copied().fold(0.0, f32::max));
            let own = (self.level + self.growth * later) * f64::from(self.profile[slot(hour)]);
            own.min(highest * ABOVE_LAST_WEEK_MAX).max(0.0)
        })
    }

    /// The highest load in the next `hours`; `None` before a week is known.
    pub fn peak(&self, hours: u64) -> Option<f64> {
        (1..=hours).filter_map(|it| self.at(self.hour + it)).reduce(f64::max)
    }

    /// The errors a day ahead; `None` before eight days are known.
    pub fn errors(&self) -> Option<ForecastErrors> {
        self.errors
    }

    /// The last hour with a value, counted from 1970.
    pub fn hour(&self) -> u64 {
        self.hour
    }

    /// Compares a load with the forecast from a day ago.
    fn measure_errors(&mut self, hour: u64, load: f64) {
        let own = f64::from(self.promised[slot_of_day(hour)]);
        if own < 0.0 {
            return;
        }
        let new = ForecastErrors {
            own: (own - load).abs(),
            last_week: (f64::from(self.last_week[slot(hour)]) - load).abs(),
        };
        let known = self.errors.get_or_insert(new);
        known.own += ERROR * (new.own - known.own);
        known.last_week += ERROR * (new.last_week - known.last_week);
    }

    /// The parts that have to be stored, as numbers: hour, known hours, level, growth, both errors (-1: unknown), and then
    /// the profile, the last week and the forecasts for the next day.
    pub fn to_numbers(&self) -> Vec<f64> {
        let (own, last_week) = self.errors.map_or((-1.0, -1.0), |it| (it.own, it.last_week));
        let head = [self.hour as f64, self.known as f64, self.level, self.growth, own, last_week];
        let rest = self
            .profile
            .iter()
            .chain(&self.last_week)
            .chain(&self.promised)
            .map(|it| f64::from(*it));
        head.into_iter().chain(rest).collect()
    }

    /// The reverse of [`Forecast::to_numbers`]; `None` if the numbers are not a valid forecast.
    pub fn from_numbers(numbers: &[f64]) -> Option<Forecast> {
        let (head, rest) = numbers.split_first_chunk::<6>()?;
        let is_whole = rest.len() == 2 * HOURS_OF_WEEK + AHEAD as usize
            && numbers.iter().all(|it| it.is_finite());
        let [hour, known, level, growth, own, last_week] = *head;
        let (profile, rest) = rest.split_at_checked(HOURS_OF_WEEK)?;
        let (week, promised) = rest.split_at_checked(HOURS_OF_WEEK)?;
        let narrow = |all: &[f64]| all.iter().map(|it| *it as f32).collect();
        let is_valid = is_whole && hour >= 0.0 && known >= 0.0 && level >= 0.0;
        is_valid.then(|| Forecast {
            hour: hour as u64,
            known: known as u64,
            level,
            growth,
            profile: narrow(profile),
            last_week: narrow(week),
            promised: narrow(promised),
            errors: (own >= 0.0).then_some(ForecastErrors { own, last_week }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Prng;

    /// A load with a daily and a weekly pattern, growth and noise, each of some strength.
    struct Series {
        prng: Prng,
        daily: f64,
        weekend: f64,
        growth_per_week: f64,
        noise: f64,
    }

    impl Series {
        fn new(seed: u64) -> Series {
            let mut prng = Prng::new(seed);
            let mut part =
                |least: f64, most: f64| least + (most - least) * prng.below(1000) as f64 / 1000.0;
            let (daily, weekend) = (part(0.2, 0.8), part(0.3, 1.0));
            let (growth_per_week, noise) = (part(-0.05, 0.1), part(0.05, 0.25));
            Series { prng, daily, weekend, growth_per_week, noise }
        }

        fn at(&mut self, hour: u64) -> f64 {
            let time = hour as f64;
            let daily = 1.0 + self.daily * (time / 24.0 * std::f64::consts::TAU).sin();
            let weekend = if hour % 168 >= 120 { self.weekend } else { 1.0 };
            let growth = 1.0 + self.growth_per_week * time / 168.0;
            // The sum of uniform numbers is almost normal.
            let normal: f64 = (0..12).map(|_| self.prng.below(1000) as f64 / 1000.0).sum();
            let noise = 1.0 + self.noise * (normal - 6.0);
            (1000.0 * daily * weekend * growth * noise).max(0.0)
        }
    }

    /// Forecasts are made a day ahead, and compared after six weeks.
    #[test]
    fn error_is_smaller_than_that_of_last_week() {
        for seed in 0..50 {
            let mut series = Series::new(seed);
            let values: Vec<f64> = (0..168 * 10).map(|hour| series.at(hour)).collect();
            let mut forecast = Forecast::new(0, values[0]);
            let (mut own, mut last_week) = (0.0, 0.0);
            for (hour, value) in (0..).zip(&values).skip(1) {
                forecast.add(hour, *value);
                let later = hour + AHEAD;
                let Some(real) = values.get(later as usize).filter(|_| hour > 168 * 6) else {
                    continue;
                };
                own += (forecast.at(later).unwrap() - real).abs();
                last_week += (values[later as usize - HOURS_OF_WEEK] - real).abs();
            }
            assert!(own < 0.95 * last_week, "seed {seed}: {own:.0} and {last_week:.0}");
            let measured = forecast.errors().unwrap();
            assert!(measured.own < measured.last_week, "seed {seed}: {measured:?}");
        }
    }

    #[test]
    fn peak_of_next_day_is_known_at_night() {
        // A working day, with nothing at night and at the weekend.
        let load = |hour: u64| {
            let works = hour % 168 < 120 && (8..18).contains(&(hour % 24));
            if works { 900.0 } else { 100.0 }
        };
        let mut forecast = Forecast::new(0, load(0));
        assert_eq!(forecast.peak(24), None, "one hour shows no week");
        (1..168 * 3).for_each(|hour| forecast.add(hour, load(hour)));
        // Sunday night.
        let peak = forecast.peak(24).unwrap();
        assert!((850.0..950.0).contains(&peak), "{peak}");
        (168 * 3..168 * 3 + 120).for_each(|hour| forecast.add(hour, load(hour)));
        // Friday night.
        let peak = forecast.peak(24).unwrap();
        assert!((80.0..130.0).contains(&peak), "{peak}");
    }

    #[test]
    fn pauses_and_jumps_cause_no_absurd_peak() {
        let series: [fn(u64) -> f64; 3] = [
            |hour| if (400..472).contains(&hour) { 0.0 } else { 1e6 },
            |hour| {
                if hour >= 336 {
                    1e6
                } else if (8..18).contains(&(hour % 24)) {
                    100.0
                } else {
                    0.0
                }
            },
            |hour| if hour % 24 == 2 || hour == 400 { 1e6 } else { 3000.0 },
        ];
        for (number, load) in series.into_iter().enumerate() {
            let mut forecast = Forecast::new(0, load(0));
            for hour in 1..168 * 8 {
                forecast.add(hour, load(hour));
                let peak = forecast.peak(24).unwrap_or(0.0);
                assert!(
                    peak <= 1.5e6 && (hour < 700 || peak > 0.5e6),
                    "series {number}, hour {hour}: {peak}"
                );
            }
        }
    }

    #[test]
    fn restart_in_the_first_week_leaves_no_hour_without_load() {
        let mut forecast = Forecast::new(0, 500.0);
        (1..50).chain(55..200).for_each(|hour| forecast.add(hour, 500.0));
        assert!(
            (200..368).all(|hour| forecast.at(hour).is_some_and(|it| (it - 500.0).abs() < 1.0))
        );
    }

    #[test]
    fn stored_forecast_is_the_same() {
        let mut series = Series::new(7);
        let mut forecast = Forecast::new(1000, series.at(1000));
        (1001..1400).for_each(|hour| forecast.add(hour, series.at(hour)));
        let numbers = forecast.to_numbers();
        assert_eq!(Forecast::from_numbers(&numbers), Some(forecast));
        assert_eq!(Forecast::from_numbers(&numbers[1..]), None);
        assert_eq!(Forecast::from_numbers(&vec![f64::NAN; numbers.len()]), None);
    }

    #[test]
    fn stored_summary_of_fixed_size_remembers_four_weeks() {
        let busy = 168 * 2 + 50;
        let mut forecast = Forecast::new(0, 100.0);
        let size = forecast.to_numbers().len();
        (1..=busy + 168 * 4)
            .for_each(|hour| forecast.add(hour, if hour == busy { 300.0 } else { 100.0 }));
        let stored = forecast.to_numbers();
        let restored = Forecast::from_numbers(&stored).unwrap();
        let [then, other] = [0, 1].map(|it| restored.own_at(busy + 168 * 5 + it).unwrap());
        assert!(stored.len() == size && then > 1.1 * other, "{then} and {other}");
    }

    #[test]
    fn gaps_and_silence_do_no_harm() {
        let mut forecast = Forecast::new(0, 0.0);
        (1..400).for_each(|hour| forecast.add(hour, 0.0));
        assert_eq!(forecast.peak(24), Some(0.0));
        forecast.add(2000, 500.0);
        forecast.add(1999, 7.0);
        forecast.add(2001, f64::NAN);
        assert_eq!(forecast.hour(), 2000);
        (2002..2400).for_each(|hour| forecast.add(hour, 500.0));
        let peak = forecast.peak(24).unwrap();
        assert!((300.0..700.0).contains(&peak), "{peak}");
    }
}
