// Helpers that read a single value from a scrape.
#pragma once

#include <gtest/gtest.h>
#include <prometheus/metric_family.h>

#include <string>
#include <string_view>

#include "metrics/registry.hpp"

namespace blixard::metrics::testing_support {

/// Returns the series of metric `name` with the given label value, or the unlabelled series if the
/// value is empty. Fails the test if there is no such series.
inline prometheus::ClientMetric series_of(const registry& r, std::string_view name,
                                          std::string_view label_value = {}) {
  for (const auto& family : r.Collect()) {
    if (family.name != name) continue;
    for (const auto& series : family.metric) {
      const bool matches = label_value.empty()
                               ? series.label.empty()
                               : !series.label.empty() && series.label.front().value == label_value;
      if (matches) return series;
    }
  }
  ADD_FAILURE() << "no series " << name << "{" << label_value << "}";
  return {};
}

/// Returns the value of a counter or gauge. The field of the other kind is 0, so the two can be
/// added.
inline double sample(const registry& r, std::string_view name, std::string_view label_value = {}) {
  const auto series = series_of(r, name, label_value);
  return series.counter.value + series.gauge.value;
}

inline prometheus::ClientMetric::Histogram histogram_of(const registry& r, std::string_view name,
                                                        std::string_view label_value = {}) {
  return series_of(r, name, label_value).histogram;
}

}  // namespace blixard::metrics::testing_support
