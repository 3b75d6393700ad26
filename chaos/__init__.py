"""Chaos tests: inject faults into a server under load and verify what its clients observed.

    scenario      data types that define a scenario
    scenarios     the scenario catalogue
    drills        the scenarios that kill or partition deployed regions and nodes
    tailoring     adapts a scenario to the options and to the server's features
    session       runs the selected scenarios, each on the stage that it needs
    execution     runs a scenario and returns its verdicts
    overlapping   runs several faults concurrently
    presentation  renders the report
    stages/       starts or prepares the system that a scenario needs
    system/       the system under test: servers, links, proxies, disks and clocks
    faults/       reversible faults and planned changes
    clients/      clients that send requests and record a history
    verdicts/     checks what the clients observed against each guarantee

These are black-box tests. The only internal detail they rely on is Rucket's process roles.
"""
