using System.Runtime.CompilerServices;
using Dapper;
using GrainKeeper.Client.Recipes;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>A program with its own database and context. Without a client it uses plain EF Core.</summary>
internal sealed class EntityProgram : IDisposable
{
    private static readonly Lazy<Task<SqliteConnection>> Template = new(CreateTemplateAsync);
    private readonly SqliteConnection _connection = new("Data Source=:memory:");
    private readonly GrainKeeperClient? _client;

    private EntityProgram(GrainKeeperClient? client)
    {
        _client = client;
        _connection.Open();
        var options = new DbContextOptionsBuilder().UseSqlite(_connection);
        Db = new((client is null ? options : options.UseLockGuard()).Options);
    }

    public Store Db { get; }

    /// <summary>All rows, without generated keys, which depend on the order of insertions.</summary>
    public string Rows => string.Join("; ", _connection.Query<string>("""
        SELECT json_array('account', Name, Balance, Limits_Day, Limits_Week, Region, Notes, Memo) FROM Account
        UNION ALL SELECT json_array('budget', Sum, Plans, Extra_Day) FROM Budget
        UNION ALL SELECT json_array('order', Total, AccountId, Address_Zip) FROM Orders
        UNION ALL SELECT json_array('line', Price, min(OrderId, 3)) FROM Line
        UNION ALL SELECT json_array('parcel', Weight, min(OrderId, 3)) FROM Parcel
        UNION ALL SELECT json_array('tag', Rank) FROM Tag
        UNION ALL SELECT json_array('link', min(OrdersId, 3), min(TagsId, 3)) FROM OrderTag ORDER BY 1
        """));

    public static async Task<EntityProgram> StartAsync(GrainKeeperClient? client)
    {
        var program = new EntityProgram(client);
        (await Template.Value).BackupDatabase(program._connection);
        return program;
    }

    /// <summary>Returns steps that depend only on the seed.</summary>
    public List<(string Text, Func<Task> Run)> Generate(int seed)
    {
        var (random, steps) = (new Random(seed), new List<(string, Func<Task>)>());
        var outer = new Variables(Db, random);
        Add([.. outer.Queries()]);
        for (var round = random.Next(1, 4); round > 0; round--)
        {
            AddChanges(random.Next(4) / 3);
            for (var calls = random.Next(1, 3); calls > 0; calls--)
            {
                // Most works read their own entities, as the manual demands.
                var inner = random.Next(12) == 0 ? outer : new Variables(Db, random);
                List<Step> work = random.Next(2) == 0
                    ? [new(() => Db.Add(new Tag()))]
                    : [.. inner.Queries(), .. inner.Changes(random.Next(1, 3))];
                work.AddRange(random.Next(30) == 0 ? outer.Changes(1) : []);
                steps.Add((
                    $"Run {{ {string.Join("; ", work.Select(step => step.Text))} }}",
                    () => RunAsync(() => work.ForEach(step => step.Run()))));
            }

            Add(random.Next(4) == 0 ? [.. outer.Queries()] : []);
            AddChanges(random.Next(1, 3));
        }

        return steps;

        void AddChanges(int count) => Add(count == 0 ? [] : [.. outer.Changes(count), new(() => Db.SaveChanges())]);

        void Add(List<Step> more) => more.ForEach(step => steps.Add((step.Text, () => Task.FromResult(step.Run()))));
    }

    public async Task RunAsync(Action work)
    {
        if (_client is null)
        {
            work();
            await Db.SaveChangesAsync();
        }
        else
        {
            await _client.RunAsync(["/l"], Db, end => Task.Run(work, end));
        }
    }

    /// <summary>Writes as another caller does, without the context.</summary>
    public void Execute(string sql) => _connection.Execute(sql);

    public void Dispose()
    {
        Db.Dispose();
        _connection.Dispose();
    }

    private static async Task<SqliteConnection> CreateTemplateAsync()
    {
        var program = new EntityProgram(null);
        await program.Db.Database.EnsureCreatedAsync();
        await program.Db.CreateLockTableAsync();
        for (var id = 1; id <= 2; id++)
        {
            var account = new Account { Id = id, Notes = [new(), new() { Code = 9 }] };
            program.Db.Add(account).Property("Region").CurrentValue = id;
            program.Db.Add(new Order
            {
                Id = id,
                Account = account,
                Lines = [new() { Id = id, Price = 10 }, new() { Id = id + 2, Price = 20 }],
                Parcels = id == 1 ? [] : [new()],
                Tags = [new() { Id = id }],
            });
        }

        await program.Db.SaveChangesAsync();
        return program._connection;
    }

    private sealed record Step(Func<object?> Run, [CallerArgumentExpression(nameof(Run))] string Text = "");

    private sealed class Variables(Store db, Random random)
    {
        private Order _order = null!;
        private Account _account = null!;
        private Line _line = null!;
        private Tag _tag = null!;
        private bool _hasTags;

        public IEnumerable<Step> Queries()
        {
            var (order, line, tag, account) = (Id(2), Id(4), Id(2), Id(2));
            var orders = db.Orders.Include(o => o.Lines).AsQueryable();
            orders = (_hasTags = random.Next(2) == 0) ? orders.Include(o => o.Tags) : orders;
            yield return new(() => _order = orders.Single(o => o.Id == order), $"order {order}, tags: {_hasTags}");
            yield return new(() => _line = db.Set<Line>().Single(l => l.Id == line), $"line {line}");
            yield return new(() => _tag = db.Set<Tag>().Single(t => t.Id == tag), $"tag {tag}");
            yield return new(() => _account = db.Set<Account>().Single(a => a.Id == account), $"account {account}");
        }

        public IEnumerable<Step> Changes(int count) => Enumerable.Range(0, count).SelectMany(_ => Change());

        private static List<T> Add<T>(List<T> list, T item)
        {
            list.Add(item);
            return list;
        }

        private int Id(int count) => random.Next(count) + 1;

        // Small values often restore an earlier one.
        private Step[] Change()
        {
            var n = random.Next(3);
            Step order = new(() => _order), account = new(() => _account), line = new(() => _line);
            (Step? Target, Step Change)[] all =
            [
                (account, new(() => _account.Balance += 100)),
                (account, new(() => _account.Balance = n)),
                (account, new(() => _account.Name = $"has {_account.Balance}")),
                (account, new(() => _account.Limits.Day = n)),
                (account, new(() => Add(_account.Notes, new() { Code = n }))),
                (account, new(() => _account.Notes[0].Code++)),
                (account, new(() => _account.Notes.RemoveAll(note => note.Code == 9))),
                (order, new(() => _order.Total += _line.Price)),
                (order, new(() => _order.Address.Zip++)),
                (order, new(() => _order.Address = new() { Zip = n })),
                (order, new(() => _order.Account = _account)),
                (order, new(() => Add(_order.Parcels, new() { Weight = n }))),
                (order, new(() => Add(_order.Lines, new() { Price = n }))),
                (order, new(() => _order.Lines.RemoveAll(l => l.Id == _order.Id))),
                (order, new(() => Add(_order.Tags, new() { Rank = n }))),
                (order, new(() => _tag.Id == _order.Id ? null : Add(_order.Tags, _tag))),
                (order, _hasTags ? new(() => _order.Tags.RemoveAll(t => t.Id == _order.Id)) : order),
                (order, new(() => _line.Price++)),
                (line, new(() => _line.Price = n)),
                (line, new(() => _line.OrderId = (n % 2) + 1)),
                (line, new(() => _line.Order = _order)),
                (new(() => _tag), new(() => _tag.Rank++)),
                (null, new(() => db.Remove(_line))),
                (null, new(() => db.Remove<object>(n == 0 ? _order : _tag))),
                (null, new(() => db.Add(new Line { Order = _order }))),
                (null, new(() => db.Add(new Line { OrderId = _order.Id }))),
                (null, new(() => db.Add(new Order { Account = _account, Tags = [_tag] }))),
                (null, new(() => db.SaveChanges())),
            ];
            var (target, change) = all[random.Next(all.Length)];
            change = change with { Text = $"{change.Text}, n = {n}" };
            Step update = new(() => db.Update(Target())), attach = new(() => db.Attach(Target()));
            Step reload = new(() => Reload()), mark = new(() => db.Entry(Target()).State = EntityState.Modified);
            Step[][] forms =
            [
                [change], [change, update], [change, update], [update, change], [attach, change], [change, attach],
                [reload, change], [change, reload], [change, mark], [change, attach, mark],
            ];
            return target is null ? [change] : forms[random.Next(forms.Length)];

            object Target() => target!.Run()!;

            object Reload()
            {
                db.Entry(Target()).Reload();
                return db;
            }
        }
    }

    internal sealed class Store(DbContextOptions options) : DbContext(options)
    {
        public DbSet<Order> Orders => Set<Order>();

        protected override void OnModelCreating(ModelBuilder modelBuilder)
        {
            modelBuilder.Entity<Order>().OwnsMany(o => o.Parcels, p => p.HasKey("Id")).OwnsOne(o => o.Address);
            var account = modelBuilder.Entity<Account>().OwnsMany(a => a.Notes, notes => notes.ToJson());
            account.ComplexProperty(a => a.Limits);
            account.Property<int>("Region");
            account.Property(a => a.Memo).HasConversion(memo => memo.Code, code => new Memo { Code = code });
            modelBuilder.Entity<Budget>().ComplexCollection(b => b.Plans, p => p.ToJson())
                .ComplexProperty(b => b.Extra);
        }
    }

    internal sealed class Account
    {
        public int Id { get; set; }

        public string? Name { get; set; }

        public int Balance { get; set; }

        public Limits Limits { get; set; } = new();

        public Memo Memo { get; set; } = new();

        public List<Note> Notes { get; set; } = [];
    }

    // Seeded programs do not use it: after a Reload of such an entity, plain EF Core skips saves.
    internal sealed class Budget
    {
        public int Id { get; set; }

        public int Sum { get; set; }

        public Limits? Extra { get; set; } = new();

        public List<Limits> Plans { get; set; } = [];
    }

    internal sealed class Order
    {
        public int Id { get; set; }

        public int Total { get; set; }

        public Account? Account { get; set; }

        public Address Address { get; set; } = new();

        public List<Line> Lines { get; set; } = [];

        public List<Parcel> Parcels { get; set; } = [];

        public List<Tag> Tags { get; set; } = [];
    }

    internal sealed class Line
    {
        public int Id { get; set; }

        public int Price { get; set; }

        public int OrderId { get; set; }

        public Order? Order { get; set; }
    }

    internal sealed class Tag
    {
        public int Id { get; set; }

        public int Rank { get; set; }

        public List<Order> Orders { get; set; } = [];
    }

    internal sealed class Limits
    {
        public int Day { get; set; }

        public int Week { get; set; }
    }

    internal sealed class Address
    {
        public int Zip { get; set; }
    }

    internal sealed class Parcel
    {
        public int Weight { get; set; }
    }

    internal sealed class Note
    {
        public int Code { get; set; }
    }

    internal sealed class Memo
    {
        public int Code { get; set; }
    }
}
