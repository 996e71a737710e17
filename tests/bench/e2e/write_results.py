#!/usr/bin/env python3
"""Writes results into the tables of tests/bench/README.md: write_results.py DIRECTORY NAME...

A benchmark's table follows the line `<!-- results of NAME -->`. The other tables stay as they are, so the benchmarks
can be run one at a time. A result that is missing is an error, and changes nothing.
"""
import pathlib
import re
import sys

import table
from compare import LIMIT, Report

README = pathlib.Path(__file__).resolve().parents[1] / "README.md"
BASELINES = {"ordinary": "", "etcd": "etcd: ", "floor": "floor: "}
LARGER_UNIT = {"ns": "us", "us": "ms", "ms": "s", "B/s": "kB/s", "kB/s": "MB/s", "MB/s": "GB/s"}


def number(value: float | None, unit: str = "") -> str:
    if value is None:
        return ""
    while value >= 1000 and unit in LARGER_UNIT:
        value, unit = value / 1000, LARGER_UNIT[unit]
    rounded = float(f"{value:.3g}")
    digits = f"{rounded:,.0f}" if abs(rounded) >= 100 else f"{rounded:.6f}".rstrip("0").rstrip(".")
    return digits + unit if unit.startswith("/") else f"{digits} {unit}".rstrip()


def target_in_words(row: Report) -> str:
    if row.get("target") in (None, LIMIT):
        return ""
    relation, limit, *times = row["target"].split()
    what = "ratio " if times else ""
    unit = "" if times else row["unit"]
    return f"{what}at {'least' if relation == '>=' else 'most'} {number(float(limit), unit)}"


def verdict(row: Report) -> str:
    return LIMIT if row.get("target") == LIMIT else {None: "", True: "met", False: "**missed**"}[row.get("met")]


def cells(row: Report) -> dict[str, str]:
    baseline = [name + number(row[key], row["unit"]) for key, name in BASELINES.items() if row.get(key) is not None]
    return {"Measurement": re.sub("^ +", "… ", row["metric"]), "Blixard": number(row["ours"], row["unit"]),
            "Baseline": ", ".join(baseline), "Ratio": number(row.get("ratio")),
            "CPU time of each": ", ".join(number(us, "us") for us in row.get("cpu_us", ())),
            "Target": target_in_words(row), "Result": verdict(row)}


def markdown(rows: list[Report]) -> str:
    """Returns a table without the columns that would be empty."""
    lines = [cells(row) for row in rows]
    columns = [column for column in lines[0] if any(line[column] for line in lines)]
    return "".join(["| " + " | ".join(columns) + " |\n", "|---" * len(columns) + "|\n",
                    *("|" + "".join(f" {line[c]} |" if line[c] else " |" for c in columns) + "\n" for line in lines)])


def with_results(text: str, name: str, rows: list[Report]) -> str:
    if lacking := [row["metric"] for row in rows if row.get("ours") is None]:
        raise ValueError(f"{name} has no result for: {', '.join(lacking)}")
    marker = f"<!-- results of {name} -->\n"
    text, count = re.subn(re.escape(marker) + r"(\|.*\n)*", lambda _: marker + markdown(rows), text)
    if count != 1:
        raise ValueError(f"{README} needs the line {marker.strip()} once")
    return text


def main() -> None:
    directory, *names = sys.argv[1:]
    all_rows, text = table.rows_of(pathlib.Path(directory)), README.read_text()
    try:
        for name in names:
            if rows := [row for row in all_rows if row["program"] == name]:
                text = with_results(text, name, rows)
    except ValueError as error:
        sys.exit(f"write_results.py: {error}")
    README.write_text(text)


if __name__ == "__main__":
    main()
