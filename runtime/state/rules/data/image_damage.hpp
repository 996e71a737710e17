// Records which nodes have found their file of an image or snapshot damaged (ImageFile.damaged_on).
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Applies the results of a node's checks. New damage gets an event, and so does each VM whose disk
/// was made from the damaged file.
void record_image_damage(const command_context& w, const pb::ImageFiles& report);

}  // namespace blixard::state
