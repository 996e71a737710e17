// Parses the flags of `policy create` and `policy set`.
#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <functional>

#include "messages/domain/check_share.hpp"
#include "messages/domain/run_limit.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "runtime/base/text/calendar.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/policy.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using P = pb::Policy;

checked read_time(std::string_view text, P& to) {
  const auto minute = calendar::parse_time_of_day(text);
  if (!minute)
    return refuse_value("--at", build::quoted(text) + " is not a time of day",
                        "such as 02:00, 18:30 or 6:30pm");
  to.set_minute(*minute);
  return {};
}

/// A unit is required, because a plain number would mean seconds.
checked read_interval(std::string_view text, P& to) {
  constexpr std::uint64_t minute_ms = 60'000;
  constexpr std::uint64_t day_ms = minute_ms * 60 * 24;
  const auto ms = text == "day" ? day_ms : parse_duration_ms(text).value_or(0);
  if (ms == 0 || ms % minute_ms != 0 || day_ms % ms != 0 || parse_fraction(text, {0, 1e9}))
    return refuse_value(
        "--every", build::quoted(text) + " is not a number of minutes or hours that divides a day",
        "such as 15m, 90m, 2h or 6h; --on selects days");
  to.set_every_minutes(static_cast<std::uint32_t>(ms % day_ms / minute_ms));
  return {};
}

checked read_days(std::string_view text, P& to) {
  constexpr std::array<std::string_view, 7> days{"monday", "tuesday",  "wednesday", "thursday",
                                                 "friday", "saturday", "sunday"};
  const auto index_of_day = [&](std::string_view day) {
    const auto* found = std::ranges::find_if(
        days, [day](std::string_view whole) { return day.size() >= 3 && whole.starts_with(day); });
    return static_cast<unsigned>(found - days.begin());
  };
  std::uint32_t all = 0;
  for (const auto& part : comma_parts(text)) {
    const std::string range = part == "daily"               ? "mon-sun"
                              : part == "weekdays"          ? "mon-fri"
                              : part.starts_with("weekend") ? "sat-sun"
                                                            : part;
    const auto dash = range.find('-');
    const auto first = index_of_day(range.substr(0, dash));
    const auto last = dash == std::string::npos ? first : index_of_day(range.substr(dash + 1));
    if (first == days.size() || last == days.size())
      return refuse_value("--on", build::quoted(part) + " is not a day of the week",
                          "such as mon-fri, sat,sun or daily");
    for (auto day = first; day != last; day = (day + 1) % 7) all |= 1U << day;
    all |= 1U << last;
  }
  to.set_weekdays(all == 0x7f ? 0 : all);
  return {};
}

checked read_zone(const std::string& text, P& to) {
  const auto zone = calendar::zone_named(text);
  if (!zone)
    return refuse_value(
        "--zone", build::quoted(text) + " is not a known time zone on this machine",
        "such as Europe/Berlin or UTC; `timedatectl list-timezones` lists all zones");
  to.set_zone(*zone);
  return {};
}

checked read_keep(std::string_view text, P& to) {
  // In the order of the fields of pb::KeepRules that follow `last`.
  constexpr std::string_view units = "dwmy";
  std::array<std::uint32_t, 5> counts{};
  for (const std::string_view part : comma_parts(text)) {
    const auto unit = part.empty() ? std::string_view::npos : units.find(part.back());
    const bool has_unit = unit != std::string_view::npos;
    const auto count = parse_unsigned(part.substr(0, part.size() - (has_unit ? 1 : 0)), 10'000);
    auto& rule = counts[has_unit ? unit + 1 : 0];
    if (!count || *count == 0 || rule != 0)
      return refuse(
          "--keep: " + build::quoted(part) +
              (count && *count != 0 ? " repeats a rule" : " is not a retention rule"),
          "such as 7d,4w,6m,2y for days, weeks, months and years, or 3 for the last three");
    rule = static_cast<std::uint32_t>(*count);
  }
  auto& keep = *to.mutable_keep();
  keep.set_last(counts[0]);
  keep.set_days(counts[1]);
  keep.set_weeks(counts[2]);
  keep.set_months(counts[3]);
  keep.set_years(counts[4]);
  return {};
}

checked read_url(std::string_view flag, std::string_view text, P& to) {
  const auto parsed_url = check_target_url(text);
  if (!parsed_url) return at_flag(flag, parsed_url.error());
  to.set_url(parsed_url->url);
  return {};
}

/// restic reads one of N parts, so a percentage becomes the nearest such share.
checked read_check_share(std::string_view text, P& to) {
  const auto percent = text.ends_with('%')
                           ? parse_fraction(text.substr(0, text.size() - 1), {0, 100}).value_or(-1)
                           : -1;
  const auto parts = text == "all"            ? 1
                     : text.starts_with("1/") ? parse_unsigned(text.substr(2)).value_or(0)
                     : percent > 0.1 ? static_cast<std::uint64_t>(std::lround(100 / percent))
                                     : 0;
  if ((parts == 0 && text != "none" && percent != 0) || parts > check_parts_max)
    return refuse_value("--check-share",
                        build::quoted(text) + " is not a share from 1/" +
                            std::to_string(check_parts_max) + " to all",
                        "such as 1/100, 10% or none");
  if (parts != default_check_parts) to.set_check_parts(static_cast<std::uint32_t>(parts));
  return {};
}

checked read_upload(std::string_view text, P& to) {
  const auto bytes = parse_rate(text == "none" ? "0" : text);
  if (!bytes) return at_flag("--limit-upload", bytes.error());
  if ((*bytes != 0 && *bytes < 1024) || *bytes / 1024 > UINT32_MAX)
    return refuse_value("--limit-upload", build::quoted(text) + " is not between 1K and 4T",
                        "such as 10M");
  to.set_upload_kib(static_cast<std::uint32_t>(*bytes / 1024));
  return {};
}

/// Parses --time-limit. A unit is required, because a plain number would mean seconds although
/// users would intend hours.
checked read_limit(std::string_view text, P& to) {
  const auto seconds = parse_duration_ms(text).value_or(0) / 1000;
  if (seconds == 0 || seconds > run_limit::most_seconds || parse_fraction(text, {0, 1e9}))
    return refuse_value("--time-limit",
                        build::quoted(text) + " is not a duration from 1s to " +
                            run_limit::text_of(run_limit::most_seconds),
                        "include the unit, such as 90m or 36h");
  to.set_limit_seconds(static_cast<std::uint32_t>(seconds));
  return {};
}

template <void (P::*Set)(bool)>
checked read_switch(std::string_view text, P& to) {
  if (text != "on" && text != "off") return refuse(build::quoted(text) + " is neither on nor off");
  (to.*Set)(text == "on");
  return {};
}

/// Parses --label, --vm and --all. Any of them replaces the policy's whole selection of VMs.
checked read_selection(const invocation& i, pb::PolicySet& to) {
  const bool names_some = i.has("--label") || i.has("--vm");
  if (names_some && i.has("--all"))
    return refuse_flag("--all", "cannot be combined with --label or --vm");
  if (!names_some && !i.has("--all")) return {};
  constraints labels;
  if (auto ok = add_constraints(i, "--label", labels); !ok) return ok;
  for (const auto& label : labels) {
    auto& one = *to.mutable_policy()->add_labels();
    one.set_key(label.key());
    one.set_value(label.value());
    one.set_exists(label.exists());
    one.set_negate(label.negate());
  }
  for (const auto& vm : i.values("--vm")) {
    if (!is_dns_label(vm))
      return refuse_value("--vm", build::quoted(vm) + " is not a name", label_hint(vm));
    to.mutable_policy()->add_vms(vm);
  }
  to.add_fields(P::kLabelsFieldNumber);
  to.add_fields(P::kVmsFieldNumber);
  return {};
}

checked read_cluster(std::string_view text, P& to) {
  std::uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id, 16);
  if (text != "this" && (id == 0 || hex_digits(id) != text))
    return refuse_value("--cluster", build::quoted(text) + " is not the whole id of a cluster",
                        "see `backup list --from URL --secrets FILE`");
  to.set_followed_cluster(id);
  return {};
}

checked read_late_after(std::string_view text, P& to) {
  const auto seconds = parse_duration_ms(text).value_or(0) / 1000;
  if (seconds == 0 || seconds > standby_limits::late_seconds || parse_fraction(text, {0, 1e9}))
    return refuse_value("--late-after", build::quoted(text) + " is not a duration of up to a year",
                        "include the unit, such as 45m or 26h");
  if (seconds != standby_limits::default_late_seconds)
    to.set_late_seconds(static_cast<std::uint32_t>(seconds));
  return {};
}

checked read_pairs(const invocation& i, std::string_view flag,
                   google::protobuf::RepeatedPtrField<pb::NameMapping::Pair>& to) {
  for (const auto& text : i.values(flag)) {
    if (text == "none") continue;
    const auto middle = text.find('=');
    if (middle == std::string::npos)
      return refuse_value(flag, build::quoted(text) + " is not OLD=NEW");
    auto& pair = *to.Add();
    pair.set_from(text.substr(0, middle));
    pair.set_to(text.substr(middle + 1));
  }
  return {};
}

}  // namespace

build::checked read_policy_flags(const invocation& i, pb::PolicySet& to) {
  auto& policy = *to.mutable_policy();
  checked ok = read_selection(i, to);
  const auto read = [&](std::string_view flag, int field, const auto& reader) {
    const auto text = i.value(flag);
    if (!ok || !text) return;
    ok = reader(*text, policy);
    to.add_fields(static_cast<std::uint32_t>(field));
  };
  read("--at", P::kMinuteFieldNumber, read_time);
  read("--every", P::kEveryMinutesFieldNumber, read_interval);
  read(freeze_flag.name, P::kFreezeSecondsFieldNumber, [&i](const std::string&, P& into) {
    return freeze_seconds_of(i).map(
        [&](std::uint32_t seconds) { into.set_freeze_seconds(seconds); });
  });
  read("--on", P::kWeekdaysFieldNumber, read_days);
  read("--zone", P::kZoneFieldNumber, read_zone);
  read("--keep", P::kKeepFieldNumber, read_keep);
  for (const std::string_view flag : {"--to", "--from"})
    read(flag, P::kUrlFieldNumber, std::bind_front(read_url, flag));
  read("--cluster", P::kFollowedClusterFieldNumber, read_cluster);
  read("--late-after", P::kLateSecondsFieldNumber, read_late_after);
  read("--pool", P::kPoolFieldNumber, [](const std::string& text, P& into) {
    into.set_pool(text == "none" ? "" : text);
    return checked{};
  });
  read("--map-pool", P::kPoolsFieldNumber,
       [&i](auto, P& into) { return read_pairs(i, "--map-pool", *into.mutable_pools()); });
  read("--map-network", P::kNetworksFieldNumber,
       [&i](auto, P& into) { return read_pairs(i, "--map-network", *into.mutable_networks()); });
  read("--limit-upload", P::kUploadKibFieldNumber, read_upload);
  read("--check-share", P::kCheckPartsFieldNumber, read_check_share);
  read("--time-limit", P::kLimitSecondsFieldNumber, read_limit);
  read("--test", P::kTestsFieldNumber, read_switch<&P::set_tests>);
  read("--unattached-disks", P::kUnattachedDisksFieldNumber, read_switch<&P::set_unattached_disks>);
  read("--local-target", P::kAcceptsLocalTargetFieldNumber,
       read_switch<&P::set_accepts_local_target>);
  read("--cluster-state", P::kWithStateFieldNumber, read_switch<&P::set_with_state>);
  read("--expect", P::kExpectFieldNumber, [](const std::string& text, P& into) {
    into.set_expect(text);
    return checked{};
  });
  // Only inline secrets are set here. A secrets file is read once, by the procedure that tests the
  // target.
  if (const auto inline_text = i.texts.find(i.value("--secrets").value_or(""));
      inline_text != i.texts.end())
    to.set_secrets(inline_text->second);
  return ok;
}

}  // namespace blixard::cli
