//! Cron expressions in time zones. In 2027, Berlin skips 02:00 to 03:00 on March 28 and repeats that hour on
//! October 31.

use model::{Calendar, InvalidCalendar, Timetable, WallTime};

fn parse(expression: &str, zone: &str) -> Result<Timetable, InvalidCalendar> {
    Calendar { expression: expression.into(), time_zone: zone.into() }.parse()
}

fn time(text: &str) -> WallTime {
    WallTime(text.parse::<jiff::Timestamp>().unwrap().as_millisecond())
}

/// Checks rows of an expression, a start, and the times that follow it.
fn check(zone: &str, table: &[(&str, &str, &[&str])]) {
    for (expression, start, expected) in table {
        let timetable = parse(expression, zone).unwrap();
        let times = std::iter::successors(Some(time(start)), |t| timetable.next_after(*t));
        let found: Vec<String> =
            times.skip(1).take(expected.len()).map(|t| t.to_string()).collect();
        let expected: Vec<String> = expected.iter().map(|t| time(t).to_string()).collect();
        assert_eq!(found, expected, "{expression} after {start}");
    }
}

#[test]
fn common_forms() {
    check(
        "UTC",
        &[
            ("30 3 * * *", "2027-01-01T03:29:59.999Z", &["2027-01-01T03:30Z", "2027-01-02T03:30Z"]),
            ("* * * * *", "2027-01-01T00:00:00.5Z", &["2027-01-01T00:01Z", "2027-01-01T00:02Z"]),
            (
                "*/20 * * * * *",
                "2027-01-01T00:00:30Z",
                &["2027-01-01T00:00:40Z", "2027-01-01T00:01Z"],
            ),
            ("5/30 * * * *", "2027-01-01T00:00Z", &["2027-01-01T00:05Z", "2027-01-01T00:35Z"]),
            ("0 9 * * mon-fri", "2027-01-01T10:00Z", &["2027-01-04T09:00Z", "2027-01-05T09:00Z"]),
            ("0 0 * * 7", "2027-01-01T00:00Z", &["2027-01-03T00:00Z"]),
            ("0 0 5 * SUN", "2027-01-01T00:00Z", &["2027-01-03T00:00Z", "2027-01-05T00:00Z"]),
            ("0 0 L * *", "2028-01-31T00:00Z", &["2028-02-29T00:00Z", "2028-03-31T00:00Z"]),
            ("0 0 29 2 *", "2027-01-01T00:00Z", &["2028-02-29T00:00Z", "2032-02-29T00:00Z"]),
            ("@hourly", "2027-01-01T00:10Z", &["2027-01-01T01:00Z"]),
            ("@midnight", "2027-01-01T00:10Z", &["2027-01-02T00:00Z"]),
            ("@weekly", "2027-01-01T00:10Z", &["2027-01-03T00:00Z"]),
            ("@monthly", "2027-01-01T00:10Z", &["2027-02-01T00:00Z"]),
            ("@yearly", "2027-01-01T00:10Z", &["2028-01-01T00:00Z"]),
            ("@every 1h30m", "2027-01-01T00:10Z", &["2027-01-01T01:30Z", "2027-01-01T03:00Z"]),
        ],
    );
}

#[test]
fn a_time_that_the_clocks_skip_runs_at_the_next_valid_time() {
    let start = "2027-03-28T01:45+01:00";
    check(
        "Europe/Berlin",
        &[
            ("30 2 * * *", start, &["2027-03-28T03:00+02:00", "2027-03-29T02:30+02:00"]),
            ("0,30 2,3 * * *", start, &["2027-03-28T03:00+02:00", "2027-03-28T03:30+02:00"]),
            ("30 3 * * *", start, &["2027-03-28T03:30+02:00"]),
            ("*/30 * * * *", start, &["2027-03-28T03:00+02:00", "2027-03-28T03:30+02:00"]),
            ("20 * * * *", start, &["2027-03-28T03:20+02:00", "2027-03-28T04:20+02:00"]),
        ],
    );
    // Santiago skips midnight, and Lord Howe Island half an hour.
    check("America/Santiago", &[("@daily", "2027-09-04T12:00-04:00", &["2027-09-05T01:00-03:00"])]);
    check(
        "Australia/Lord_Howe",
        &[("15 2 * * *", "2027-10-03T01:00+10:30", &["2027-10-03T02:30+11:00"])],
    );
}

#[test]
fn a_time_that_the_clocks_repeat_runs_once() {
    let (start, second_pass) = ("2027-10-31T01:45+02:00", "2027-10-31T02:10+01:00");
    check(
        "Europe/Berlin",
        &[
            ("30 2 * * *", start, &["2027-10-31T02:30+02:00", "2027-11-01T02:30+01:00"]),
            ("30 2 * * *", second_pass, &["2027-11-01T02:30+01:00"]),
            ("0 */2 * * *", start, &["2027-10-31T02:00+02:00", "2027-10-31T04:00+01:00"]),
            (
                "20 * * * *",
                start,
                &["2027-10-31T02:20+02:00", "2027-10-31T02:20+01:00", "2027-10-31T03:20+01:00"],
            ),
        ],
    );
}

#[test]
fn between_returns_the_first_and_the_last_time() {
    let start = time("2027-10-30T00:00Z");
    for expression in ["*/7 * * * *", "30 2 * * *", "0,1,2 2,14 * * *", "@every 11m"] {
        let timetable = parse(expression, "Europe/Berlin").unwrap();
        for minutes in (0..3_000).step_by(97) {
            let until = WallTime(start.0 + minutes * 60_000);
            let times = std::iter::successors(Some(start), |t| timetable.next_after(*t));
            let all: Vec<WallTime> = times.skip(1).take_while(|t| *t <= until).collect();
            let expected = all.first().copied().zip(all.last().copied());
            assert_eq!(timetable.between(start, until), expected, "{expression} until {until}");
        }
    }
    let (each_second, until) = (parse("* * * * * *", "UTC").unwrap(), time("2037-01-01T00:00Z"));
    assert_eq!(each_second.between(start, until), Some((WallTime(start.0 + 1_000), until)));
}

#[test]
fn invalid_calendars_are_rejected() {
    let invalid = [
        "",
        "* * * *",
        "* * * * * * *",
        "60 * * * *",
        "*/0 * * * *",
        "@reboot",
        "@every 0s",
        "@every 1500ms",
        "@every -1h",
        "* * * * ä",
    ];
    for expression in invalid {
        assert_eq!(
            parse(expression, "UTC").err(),
            Some(InvalidCalendar::Expression),
            "{expression}"
        );
    }
    for zone in ["", "Berlin", "Etc/Unknown", "../UTC"] {
        assert_eq!(parse("@daily", zone).err(), Some(InvalidCalendar::TimeZone), "{zone}");
    }
    assert_eq!(parse("0 0 30 2 *", "UTC").unwrap().next_after(WallTime(0)), None);
}
