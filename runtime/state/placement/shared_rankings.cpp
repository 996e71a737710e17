// See shared_rankings.hpp.
#include "runtime/state/placement/shared_rankings.hpp"

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

pb::Decision shared_rankings::plan(const inventory& simulated, const pb::VmSpec& spec,
                                   const plan_options& options) {
  if (const auto* shared = ranking_for(spec, options))
    if (ranking own{*shared}; own.advance(simulated)) return own.decision();
  return state::plan(simulated, spec, options);
}

const ranking* shared_rankings::ranking_for(const pb::VmSpec& spec, plan_options options) {
  // A VM with a disk has only a few candidates.
  if (!options.locations.empty() || options.resident || !ranking::can_advance(spec, options))
    return nullptr;
  options.leaves = {};  // it differs between simulations
  auto shape = shape_of(spec, options);
  if (by_shape_.size() == shapes_max && !by_shape_.contains(shape)) return nullptr;
  return &by_shape_.try_emplace(std::move(shape), *start_, spec, options).first->second;
}

}  // namespace blixard::state
