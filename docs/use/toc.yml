- name: Start here
  expanded: true
  items:
  - { name: Overview, href: README.md }
  - { name: Demo, href: demo.md }
  - { name: Concepts, href: concepts.md }
  - { name: Tutorial, href: tutorial.md }
  - { name: Protocols, href: protocols.md }
  - { name: Laboratory, href: lab.md }
  - { name: Guarantees, href: guarantees.md }
  - { name: Known defects, href: known-defects.md }
- name: Write programs
  expanded: true
  items:
  - { name: Client, href: client.md }
  - { name: Recipes, href: recipes.md }
  - { name: Guard a database, href: guard.md }
  - { name: Orleans providers, href: orleans.md }
  - { name: Hosting and tests, href: hosting.md }
- name: Commit atomically
  expanded: true
  items:
  - { name: Transactions, href: transactions.md }
  - { name: Works, href: transactions-works.md }
  - { name: Your own connections, href: transactions-programs.md }
  - { name: Across services, href: transactions-services.md }
  - { name: Grains of your own cluster, href: transactions-cluster.md }
  - { name: Participants on the servers, href: transactions-servers.md }
  - { name: Transactions in doubt, href: transactions-in-doubt.md }
- name: Operate servers
  expanded: true
  items:
  - { name: Install, href: install.md }
  - { name: Production, href: production.md }
  - { name: Kubernetes, href: kubernetes.md }
  - { name: Security, href: security.md }
  - { name: Monitoring, href: monitoring.md }
  - { name: Operations, href: operations.md }
  - { name: Backup, href: backup.md }
  - { name: Recovery, href: recovery.md }
  - { name: Two sites, href: two-sites.md }
  - { name: Move from ZooKeeper, href: from-zookeeper.md }
  - { name: Upgrade, href: upgrade.md }
- name: Reference
  expanded: true
  items:
  - { name: Configuration, href: configuration.md }
  - { name: Console, href: console.md }
