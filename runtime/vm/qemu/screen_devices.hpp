// Adds a screen to QEMU's command line. Pure.
//
// VNC listens on a Unix socket in the VM's directory, which the guard passes once QEMU runs. It is
// protected like the monitor socket, so it needs no port or password. With `share=ignore`, a viewer
// that requests exclusive access does not disconnect the others. There is no `-k`, because viewers
// send key positions and the guest applies its own layout. The keyboard is the q35's built-in PS/2
// keyboard. The tablet makes the guest's pointer follow the viewer's.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "runtime/vm/qemu/pci_addresses.hpp"

namespace blixard::vm {

inline void add_screen(std::vector<std::string>& argv) {
  if (std::ranges::find(argv, usb_controller_device()) == argv.end())
    argv.insert(argv.end(), {"-device", usb_controller_device()});
  argv.insert(argv.end(),
              {"-device", std::string{"VGA,id=screen,vgamem_mb=16,addr="} + pci_address::screen,
               "-device", std::string{"usb-tablet,id=tablet,bus=usb.0,port="} + usb_port::tablet,
               "-vnc", "none,share=ignore"});
}

}  // namespace blixard::vm
