// The `cluster plan` query. It computes a forecast (forecast.hpp) in small steps, like a long list.
#pragma once

#include <memory>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] std::unique_ptr<listing> list_forecast(const machine::tables& t, const pb::Query& q,
                                                     const list_options& options);

}  // namespace blixard::state
