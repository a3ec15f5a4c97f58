<configuration>
<crm_config><cluster_property_set>
<nvpair name='cluster-name' value='(shop|mail)'/><nvpair name='placement-strategy' value='(balanced|default)'/>
?<nvpair name='maintenance-mode' value='(false|true)'/><nvpair name='symmetric-cluster' value='(true|false)'/>
?<nvpair name='stonith-action' value='(off|reboot)'/><nvpair name='batch-limit' value='(3|4)'/>
</cluster_property_set></crm_config>
<nodes>
<node uname='n1' type='(member|remote)' description='(left|right)'><instance_attributes><nvpair name='rack' value='(a|b)'/></instance_attributes></node>
<node uname='n2'><utilization><nvpair name='cpu' value='(4|8)'/></utilization></node>
<node uname='n3'><instance_attributes><nvpair name='maintenance' value='(false|true)'/></instance_attributes></node>
</nodes>
<resources>
<template id='base' class='ocf' provider='(heartbeat|pacemaker)' type='Dummy'><instance_attributes><nvpair name='state' value='(/a|/b)'/></instance_attributes></template>
<primitive id='one' template='base'><instance_attributes><nvpair name='state' value='(/c|/d)'/><nvpair name='state' value='(/e|/f)'/></instance_attributes><utilization><nvpair name='cpu' value='(1|2)'/></utilization></primitive>
<group id='front' description='(shop|mail)'>
<meta_attributes><nvpair name='resource-stickiness' value='(10|INFINITY)'/><nvpair name='target-role' value='(Started|Stopped)'/></meta_attributes>
<primitive id='ip' class='ocf' type='IPaddr2' description='(first|second)'>
<instance_attributes><nvpair name='ip' value='(192.0.2.9|192.0.2.10)'/></instance_attributes>
<operations>
<op name='monitor' interval='(10s|2min)' timeout='(120secs|30)' on-fail='(restart|ignore|block)' start-delay='(5s|9s)'/>
?<op name='monitor' interval='(300s|5s)' on-fail='(ignore|stop)'><instance_attributes><nvpair name='OCF_CHECK_LEVEL' value='(10|20)'/></instance_attributes></op>
?<op name='start' interval='(0|7)' timeout='(10minutes|40)' on-fail='(restart|block)'/>
?<op name='stop' timeout='(50|70)' enabled='(true|false)'><meta_attributes><nvpair name='record-pending' value='(true|false)'/></meta_attributes></op>
</operations></primitive>
<primitive id='web' class='(systemd|lsb)' type='nginx'><meta_attributes><nvpair name='migration-threshold' value='(3|1)'/><nvpair name='failure-timeout' value='(60|1h)'/><nvpair name='critical' value='(false|true)'/></meta_attributes></primitive>
</group>
<clone id='db'><meta_attributes><nvpair name='promotable' value='true'/><nvpair name='promoted-max' value='(1|2)'/><nvpair name='clone-max' value='(2|1)'/><nvpair name='notify' value='(true|false)'/></meta_attributes>
<primitive id='data' class='ocf' type='Stateful'><meta_attributes><nvpair name='priority' value='(1|5)'/><nvpair name='allow-migrate' value='(true|false)'/></meta_attributes></primitive></clone>
<primitive id='off' class='stonith' type='fence_apc'><instance_attributes><nvpair name='pcmk_host_list' value='(n2|n3)'/><nvpair name='pcmk_reboot_retries' value='(2|3)'/><nvpair name='pcmk_host_check' value='(static-list|none)'/></instance_attributes></primitive>
</resources>
<constraints>
?<rsc_location rsc='one' node='(n2|n3)' score='(50|-INFINITY)' resource-discovery='(never|exclusive)'/>
?<rsc_location rsc='front'><rule score='(-INFINITY|40)' boolean-op='(or|and)'><expression attribute='rack' operation='(eq|ne)' value='(a|c)' type='string'/><date_expression operation='in_range' start='(2030-01-01|2030-01-02)' end='(2031-01-01|2031-01-02)'/></rule></rsc_location>
?<rsc_location rsc='db'><rule role='(Promoted|Started)' score='(5|9)'><expression attribute='load' operation='(lt|gte)' value='(3|4)'/></rule></rsc_location>
?<rsc_colocation rsc='front' with-rsc='db' with-rsc-role='(Promoted|Started)' score='(INFINITY|200)' influence='(false|true)'/>
?<rsc_order first='db' first-action='promote' then='front' then-action='(start|stop)' kind='(Mandatory|Optional)' symmetrical='(true|false)'/>
?<rsc_order score='(INFINITY|0)'><resource_set sequential='(true|false)' action='(start|stop)'><resource_ref id='front'/><resource_ref id='one'/></resource_set></rsc_order>
</constraints>
?<fencing-topology><fencing-level target='(n2|n3)' index='1' devices='off'/></fencing-topology>
?<rsc_defaults><meta_attributes><nvpair name='resource-stickiness' value='(100|200)'/></meta_attributes></rsc_defaults>
?<op_defaults><meta_attributes><nvpair name='timeout' value='(45|240)'/></meta_attributes></op_defaults>
</configuration>
