// See image_names.hpp.
#include "runtime/state/rules/data/image_names.hpp"

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/object_keys.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/namesakes.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

error unknown_image(std::uint32_t level, std::string_view name) {
  return level >= codes_level && name.find('@') != std::string_view::npos
             ? make_error(errc::not_found, "there is no snapshot " + quote(name),
                          "see `snapshot list`", {.names = {std::string{name}}})
             : make_error(errc::not_found, "there is no image " + quote(name), "see `image list`",
                          {.names = {std::string{name}}});
}

}  // namespace

bool is_for_tenant(const pb::Image& image, std::string_view tenant) {
  return tenant_of(image) == tenant || tenant_of(image) == everywhere;
}

const pb::Image* image_named(const image_table& all, std::string_view name, std::string_view tenant,
                             const permissions& caller) {
  const auto found = namesakes_in(all, name, [&](const auto& one) { return sees(caller, one); });
  for (const auto* image : found)
    if (found.size() == 1 || tenant_of(*image) == tenant_or_default(tenant)) return image;
  return nullptr;
}

const pb::Image* find_readable_image(const command_context& w, std::string_view name,
                                     std::string_view tenant) {
  const auto& caller = w.tables.caller_permissions;
  const auto* image = image_named(std::get<image_table>(w.tables.all), name, tenant, caller);
  return image != nullptr && may_read(caller, *image, w.level()) ? image : nullptr;
}

tl::expected<const pb::Image*, error> find_image(const machine::tables& t, std::string_view name,
                                                 std::string_view tenant,
                                                 const permissions& caller) {
  const bool has_tenant = !tenant.empty() && t.level() >= tenant_names_level;
  const auto found = namesakes_in(std::get<image_table>(t.all), name, [&](const pb::Image& image) {
    return sees(caller, image) && (!has_tenant || is_for_tenant(image, tenant));
  });
  if (found.empty()) return tl::unexpected(unknown_image(t.level(), name));
  return one_of_namesakes(found, "image " + quote(name),
                          [](const pb::Image& image) { return tenant_of(image); });
}

const pb::Image* image_in_the_way(const command_context& w, const pb::Image& wanted) {
  const auto found =
      namesakes_in(std::get<image_table>(w.tables.all), wanted.name(), [&](const pb::Image& other) {
        return w.level() < tenant_names_level || key_of_image(other) == key_of_image(wanted) ||
               is_for_tenant(other, tenant_of(wanted)) || tenant_of(wanted) == everywhere;
      });
  return found.empty() ? nullptr : found[0];
}

void refuse_image_for_vm(const command_context& w, std::string_view name, pb::Answer& answer) {
  const auto is_visible = [&w](const auto& one) { return sees(w.tables.caller_permissions, one); };
  const auto why =
      namesakes_in(std::get<image_table>(w.tables.all), name, is_visible).size() < 2
          ? unknown_image(w.level(), name)
          : make_error(errc::invalid_argument,
                       "image " + quote(name) + " exists in several tenants, but not in the VM's",
                       "add the one that you mean to the VM's tenant, or under another name",
                       {.names = {std::string{name}}});
  set_error(answer, why);
}

}  // namespace blixard::state
