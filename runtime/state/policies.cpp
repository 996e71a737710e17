// See policies.hpp.
#include "runtime/state/policies.hpp"

namespace blixard::state {

void note_test(const at_work& w, std::string_view tenant, std::string_view vm,
               const pb::BackupTest& test) {
  const auto tested = w.vms_and_nodes.vm(tenant, vm);
  if (!tested) return;
  auto& covers = std::get<cover_table>(w.tables.all);
  std::get<policy_table>(w.tables.all).items().for_each([&](const policy_table::item& i) {
    const auto* known = covers.find(cover_key(i.message->name(), tested->id()));
    if (known == nullptr) return;
    pb::Cover row = *known;
    *(test.verdict() == pb::BackupTest::NOT_TRIED ? row.mutable_untried() : row.mutable_test()) =
        test;
    covers.put(std::move(row));
  });
}

const noun& policy_noun() {
  static const noun all{};
  return all;
}
const noun& target_noun() { return policy_noun(); }
const noun& cover_noun() { return policy_noun(); }
const noun& run_noun() { return policy_noun(); }

}  // namespace blixard::state
