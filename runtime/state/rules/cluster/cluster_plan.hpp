// The query `cluster plan`: a forecast (forecast.hpp), made in pieces as a long list is.
#pragma once

#include <memory>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] std::unique_ptr<listing> list_forecast(const machine::tables& t, const pb::Query& q,
                                                     const list_options& options);

}  // namespace blixard::state
