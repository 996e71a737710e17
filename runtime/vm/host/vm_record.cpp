#include "runtime/vm/host/vm_record.hpp"

#include <nlohmann/json.hpp>

namespace blixard::vm {

using nlohmann::json;

std::string encode(const vm_record& r) {
  const json j{{"vm", r.vm},
               {"name", r.name},
               {"tenant", r.tenant},
               {"uuid", r.uuid},
               {"image", r.info.image},
               {"image_format", r.info.image_format},
               {"image_trusted", r.info.image_trusted},
               {"opened", r.info.opened}};
  return j.dump(-1, ' ', false, json::error_handler_t::replace);
}

tl::expected<vm_record, error> decode_record(std::string_view text) try {
  const json j = json::parse(text);
  return vm_record{j.at("vm").get<std::uint64_t>(),
                   j.value("name", ""),
                   j.value("tenant", ""),
                   j.at("uuid").get<std::string>(),
                   {j.value("image", ""), j.value("image_format", ""),
                    j.value("image_trusted", false), j.value("opened", false)}};
} catch (const json::exception& e) {
  return tl::unexpected(make_error(errc::internal, std::string{"malformed record: "} + e.what()));
}

}  // namespace blixard::vm
