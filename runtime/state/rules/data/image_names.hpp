// Finds the image or snapshot that a name means. Each tenant has its own names, except those of the
// shared images.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Returns true if the image is that tenant's, or shared.
[[nodiscard]] bool is_for_tenant(const pb::Image& image, std::string_view tenant);
/// Returns the image that a VM of `tenant` means by that name: the tenant's own, or else the only
/// one that the caller sees. Returns null if there is neither.
[[nodiscard]] const pb::Image* image_named(const image_table& all, std::string_view name,
                                           std::string_view tenant, const permissions& caller = {});
/// The same for the command's caller. Also returns null if the caller may not read the image.
[[nodiscard]] const pb::Image* find_readable_image(const command_context& w, std::string_view name,
                                                   std::string_view tenant);
/// Returns the one image with that name that the caller sees, for a command about the image itself.
/// Unless `tenant` is empty, it is that tenant's or a shared one. Errors: not_found, and
/// invalid_argument if several other tenants than the default one have it.
[[nodiscard]] tl::expected<const pb::Image*, error> find_image(const machine::tables& t,
                                                               std::string_view name,
                                                               std::string_view tenant,
                                                               const permissions& caller);
/// Returns the image that keeps `wanted` from having its name, or null.
[[nodiscard]] const pb::Image* image_in_the_way(const command_context& w, const pb::Image& wanted);
/// Sets the error for a name for which find_readable_image() has returned null.
void refuse_image_for_vm(const command_context& w, std::string_view name, pb::Answer& answer);

}  // namespace blixard::state
