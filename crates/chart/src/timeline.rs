//! What happened when: lines over time, on a logarithmic axis, because a stall is a hundred times what is usual.

use crate::{
    axis::{Axis, label},
    canvas::{Canvas, TOP, WIDTH, colour, rows},
};

const HEIGHT: f64 = 300.0;
/// Room for the labels of the vertical axis.
const LABELS: f64 = 70.0;
const RIGHT: f64 = 20.0;
/// Room for the labels of the horizontal axis and the names below it.
const BOTTOM: f64 = 52.0;

/// One line.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// For the legend.
    pub name: String,
    /// One value per slot; 0 is drawn as a gap.
    pub values: Vec<f64>,
}

/// Lines over the same time.
#[derive(Clone, Debug, PartialEq)]
pub struct Timeline<'a> {
    /// With the unit of the values.
    pub title: &'a str,
    /// Length of a slot.
    pub slot_seconds: f64,
}

impl Timeline<'_> {
    /// `None` without a value above 0.
    #[must_use]
    pub fn draw(&self, all: &[Series]) -> Option<String> {
        let axis = Axis::around(all.iter().flat_map(|s| s.values.iter().copied()))?;
        let slots = all.iter().map(|s| s.values.len()).max().unwrap_or(0);
        let seconds = (rows(slots) * self.slot_seconds).max(self.slot_seconds);
        let x = |s: f64| LABELS + (WIDTH - LABELS - RIGHT) * (s / seconds).clamp(0.0, 1.0);
        let y = |v: f64| HEIGHT - BOTTOM - (HEIGHT - BOTTOM - TOP) * axis.at(v);
        let mut c = Canvas::new(self.title, HEIGHT);
        for tick in axis.ticks() {
            c.rule((LABELS, y(tick)), (WIDTH - RIGHT, y(tick)));
            c.text(LABELS - 6.0, y(tick) + 4.0, "end", &label(tick));
        }
        for tenth in (0_u8..=10).step_by(2) {
            let at = seconds * f64::from(tenth) / 10.0;
            c.text(x(at), HEIGHT - BOTTOM + 18.0, "middle", &format!("{at:.1} s"));
        }
        let mut legend = LABELS;
        for (i, s) in all.iter().enumerate() {
            self.line(&mut c, s, colour(i), &x, &y);
            c.element(format_args!(
                "<rect x=\"{legend:.1}\" y=\"{:.1}\" width=\"10\" height=\"10\" fill=\"{}\"/>",
                HEIGHT - 16.0,
                colour(i)
            ));
            c.text(legend + 14.0, HEIGHT - 7.0, "start", &s.name);
            legend += 30.0 + 7.5 * rows(s.name.chars().count());
        }
        Some(c.done())
    }

    /// A stretch of slots with values is one stroke.
    fn line(&self, c: &mut Canvas, s: &Series, colour: &str, x: &dyn Fn(f64) -> f64, y: &dyn Fn(f64) -> f64) {
        let mut begin = 0;
        for stretch in s.values.split(|v| *v <= 0.0) {
            let point = |(i, v): (usize, &f64)| {
                format!("{:.1},{:.1}", x((rows(begin + i) + 0.5) * self.slot_seconds), y(*v))
            };
            let points: Vec<String> = stretch.iter().enumerate().map(point).collect();
            if let [one] = &points[..]
                && let Some((cx, cy)) = one.split_once(',')
            {
                c.element(format_args!("<circle cx=\"{cx}\" cy=\"{cy}\" r=\"1.5\" fill=\"{colour}\"/>"));
            } else if !points.is_empty() {
                c.element(format_args!(
                    "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\"/>",
                    points.join(" ")
                ));
            }
            begin += stretch.len() + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_a_gap_between_two_strokes() {
        let t = Timeline { title: "ms", slot_seconds: 0.1 };
        let s = Series { name: "a&b".into(), values: vec![1.0, 1.0, 0.0, 0.0, 900.0, 1.0, 0.0, 5.0] };
        let svg = t.draw(&[s]).unwrap();
        assert_eq!((svg.matches("<polyline").count(), svg.matches("<circle").count()), (2, 1), "{svg}");
        assert!(svg.contains("a&amp;b") && svg.contains(">1000<"), "{svg}");
        assert_eq!(t.draw(&[Series { name: "none".into(), values: vec![0.0; 9] }]), None);
        assert_eq!(t.draw(&[]), None);
    }
}
