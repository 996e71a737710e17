#include "runtime/vm/migration/migration_request.hpp"

#include <sstream>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

std::string encode(const migration_request& q) {
  return std::string{q.what == migration_request::kind::offer ? "offer " : "digest "} +
         std::to_string(q.vm) + " " + std::to_string(q.generation) + " " + q.shape;
}

tl::expected<migration_request, error> decode_migration_request(std::string_view text) {
  std::istringstream in{std::string{text}};
  std::string word;
  migration_request q;
  if (!(in >> word >> q.vm >> q.generation) || (word != "offer" && word != "digest"))
    return tl::unexpected(make_error(errc::invalid_argument, "invalid migration request"));
  q.what = word == "offer" ? migration_request::kind::offer : migration_request::kind::digest;
  std::getline(in >> std::ws, q.shape);
  return q;
}

tl::expected<void, error> authorize_migration_request(node_id from, const migration_request& q,
                                                      const pb::Vm* expected) {
  const auto reject = [](errc code, const char* why) {
    return tl::unexpected(make_error(code, why));
  };
  if (expected == nullptr || expected->generation() < q.generation)
    return reject(errc::unavailable, "it has no record of this migration yet");
  if (expected->node() != from.value())
    return reject(errc::permission_denied, "another node runs the VM");
  if (expected->generation() > q.generation) return reject(errc::conflict, "that attempt is over");
  if (!is_migrating_live(*expected))
    return reject(errc::unavailable, "its replica of the disk is not in sync");
  return {};
}

}  // namespace blixard::vm
