<!-- Copy this file to /etc/steadfast/guests/guest.xml on every node. Do not define or autostart the domain in libvirt. -->
<domain type='kvm'>
  <name>guest</name>
  <uuid>6f1c2a54-3d0b-4c57-9a0e-5b7e1d2c8f40</uuid>
  <memory unit='MiB'>2048</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    <boot dev='hd'/>
  </os>
  <features>
    <acpi/>
  </features>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <!-- Every node must be able to write to the image at the same time, for example over NFS. -->
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='/srv/shared/guest.img'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <!-- The bridge has the same name, and is on the same network, on every node. -->
    <interface type='bridge'>
      <source bridge='br0'/>
      <mac address='52:54:00:5f:00:01'/>
      <model type='virtio'/>
    </interface>
    <serial type='pty'/>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
