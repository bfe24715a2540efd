- name: Start here
  expanded: true
  items:
  - { name: Overview, href: README.md }
  - { name: Demo, href: demo.md }
  - { name: Concepts, href: concepts.md }
  - { name: Tutorial, href: tutorial.md }
  - { name: Guarantees, href: guarantees.md }
- name: Write programs
  expanded: true
  items:
  - { name: Set up a project, href: setup.md }
  - { name: Client, href: client.md }
  - { name: Recipes, href: recipes.md }
  - { name: Guard a database, href: guard.md }
  - { name: .NET services, href: services.md }
  - { name: Watches, href: watches.md }
  - { name: Consistency, href: consistency.md }
  - { name: Costs, href: costs.md }
  - { name: Test your program, href: test-your-program.md }
  - { name: Hosting, href: hosting.md }
  - { name: Orleans providers, href: orleans.md }
  - { name: Laboratory, href: lab.md }
- name: Commit atomically
  expanded: true
  items:
  - { name: Choose a way to commit, href: transactions-choose.md }
  - { name: Transactions, href: transactions.md }
  - { name: Your own connections, href: transactions-programs.md }
  - { name: MySQL and MariaDB, href: transactions-mysql.md }
  - { name: Grains of your own cluster, href: transactions-cluster.md }
  - { name: Across services, href: transactions-services.md }
  - { name: Messages after a commit, href: transactions-messages.md }
  - { name: PostgreSQL on the servers, href: transactions-postgres.md }
  - { name: Grains on the servers, href: transactions-grains.md }
  - { name: Operate the databases, href: databases.md }
  - { name: Transactions in doubt, href: transactions-in-doubt.md }
- name: Operate servers
  expanded: true
  items:
  - { name: Install, href: install.md }
  - { name: First ensemble, href: first-ensemble.md }
  - { name: Production, href: production.md }
  - { name: Kubernetes, href: kubernetes.md }
  - { name: Upgrade, href: upgrade.md }
  - { name: Monitoring, href: monitoring.md }
  - { name: Operations, href: operations.md }
  - { name: Incidents, href: incidents.md }
  - { name: Recovery, href: recovery.md }
  - { name: Overload, href: overload.md }
  - { name: Change servers, href: change-servers.md }
  - { name: Witness, href: witness.md }
  - { name: Standby, href: standby.md }
  - { name: Combinations, href: combinations.md }
  - { name: Backup, href: backup.md }
  - { name: Security, href: security.md }
  - { name: Sharing, href: sharing.md }
  - { name: Configuration, href: configuration.md }
  - { name: Console, href: console.md }
- name: Migrate from ZooKeeper
  expanded: true
  items:
  - { name: Migrate, href: migrate.md }
  - { name: Import, href: import.md }
  - { name: Keys without effect, href: zookeeper-keys.md }
  - { name: Differences for clients, href: wire-differences.md }
