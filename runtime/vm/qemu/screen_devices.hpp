// What a screen adds to QEMU's command line. Pure.
//
// VNC listens in the VM's folder, beside the monitor and as private as that: no port, no password.
// `share=ignore`: a viewer that asks to be alone throws nobody out. There is no `-k`: viewers send
// the places of keys, and the guest's layout decides. The keyboard is the PS/2 one of every q35;
// the tablet makes the guest's pointer follow the viewer's.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/qemu/pci_addresses.hpp"

namespace blixard::vm {

inline void add_screen(std::vector<std::string>& argv) {
  if (std::ranges::find(argv, usb_controller_device()) == argv.end())
    argv.insert(argv.end(), {"-device", usb_controller_device()});
  argv.insert(argv.end(),
              {"-device", std::string{"VGA,id=screen,vgamem_mb=16,addr="} + pci_address::screen,
               "-device", std::string{"usb-tablet,id=tablet,bus=usb.0,port="} + usb_port::tablet,
               "-vnc", std::string{"unix:"} + name_of::screen + ",share=ignore"});
}

}  // namespace blixard::vm
