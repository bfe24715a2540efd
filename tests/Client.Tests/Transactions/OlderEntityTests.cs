using System.ComponentModel.DataAnnotations.Schema;
using System.Runtime.CompilerServices;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A work detaches the entities that its context has read before.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class OlderEntityTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private const string Unchanged = "0 visits, 0 posts";
    private GrainKeeperClient _client = null!;

    /// <summary>How a context gets into its work.</summary>
    public enum Way
    {
        Named,
        Open,
        Enlisted,
    }

    public async Task InitializeAsync()
    {
        _client = await server.ConnectAsync();
        await ShopDatabases.RunAsync(shop.Stock, """
            DROP TABLE IF EXISTS member, post; CREATE TABLE member ("Id" int PRIMARY KEY, "Visits" int);
            CREATE TABLE post ("Id" int PRIMARY KEY, "AuthorId" int); INSERT INTO member VALUES (1, 0)
            """);
    }

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Theory]
    [InlineData(Way.Named)]
    [InlineData(Way.Open)]
    [InlineData(Way.Enlisted)]
    public async Task Each_work_and_attempt_reads_the_present_row(Way way)
    {
        await using var forum = new Forum(Options());
        var (older, attempts) = (await forum.Set<Member>().SingleAsync(), 0);

        for (var i = 0; i < 2; i++)
        {
            await ShopDatabases.RunAsync(shop.Stock, """UPDATE member SET "Visits" = "Visits" + 10""");
            await RunAsync(way, forum, async () =>
            {
                (await forum.FindAsync<Member>(older.Id))!.Visits++;
                await forum.SaveChangesAsync();
                await (++attempts == 1 ? throw new ThrottledException("busy", null) : Task.CompletedTask);
            });
        }

        Assert.Equal(("22 visits, 0 posts", 0), (await ReadAsync(), older.Visits));
    }

    [Theory]
    [InlineData(Way.Named, "value", "has changed")]
    [InlineData(Way.Open, "value", "has changed")]
    [InlineData(Way.Enlisted, "value", "has changed")]
    [InlineData(Way.Named, "list", "has changed")]
    [InlineData(Way.Named, "update", "is tracked again")]
    [InlineData(Way.Enlisted, "attach", "is tracked again")]
    [InlineData(Way.Named, "caught link", "is tracked again")]
    public async Task Work_that_uses_an_older_entity_fails(Way way, string use, string words)
    {
        await using var forum = new Forum(Options());
        var older = await forum.Set<Member>().SingleAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => RunAsync(way, forum, async () =>
        {
            forum.Add(new Post { Id = 1 });
            await forum.SaveChangesAsync();
            older.Visits += use == "value" ? 1 : 0;
            older.Posts.AddRange(use == "list" ? [new() { Id = 2 }] : []);
            _ = use == "update" ? forum.Update(older) : use == "attach" ? forum.Attach(older) : null;
            if (use == "caught link")
            {
                forum.Add(new Post { Id = 2, Author = older });
                await Assert.ThrowsAsync<InvalidOperationException>(() => forum.SaveChangesAsync());
                forum.ChangeTracker.Clear();
                older.Posts.Clear();
            }
        }));

        Assert.StartsWith($"a Member from before a work {words}", error.Message);
        Assert.Equal(Unchanged, await ReadAsync());
    }

    [Fact]
    public async Task Save_after_later_works_throws_if_an_older_entity_has_changed()
    {
        await using var forum = new Forum(Options());
        var older = await forum.Set<Member>().SingleAsync();
        await RunAsync(Way.Named, forum, () => forum.Set<Member>().SingleAsync());
        await RunAsync(Way.Named, forum, () => Task.CompletedTask);

        older.Visits++;

        var error = Assert.Throws<InvalidOperationException>(() => forum.SaveChanges());
        Assert.EndsWith("load it again and use that object, or refer to it by its key", error.Message);
    }

    [Theory]
    [InlineData(Way.Named, false)]
    [InlineData(Way.Open, false)]
    [InlineData(Way.Enlisted, false)]
    [InlineData(Way.Named, true)]
    public async Task Attempt_may_change_an_entity_of_a_failed_one_only_if_it_tracks_that(Way way, bool tracks)
    {
        await using var forum = new Forum(Options());
        var (kept, attempts) = ((Member?)null, 0);

        var error = await Record.ExceptionAsync(() => RunAsync(way, forum, async () =>
        {
            kept ??= await forum.Set<Member>().SingleAsync();
            _ = tracks ? forum.Attach(kept) : null;
            kept.Visits = ++attempts;
            forum.Add(new Post { Id = 1 });
            await forum.SaveChangesAsync();
            await (attempts == 1 ? throw new ThrottledException("busy", null) : Task.CompletedTask);
        }));

        Assert.Equal(tracks ? null : "the work has changed a Member of a failed attempt", error?.Message.Split(',')[0]);
        Assert.Equal((2, tracks ? "2 visits, 1 posts" : Unchanged), (attempts, await ReadAsync()));
    }

    [Theory]
    [InlineData(Way.Named)]
    [InlineData(Way.Enlisted)]
    public async Task Entities_of_a_work_that_has_thrown_are_free_and_unchanged(Way way)
    {
        await using var forum = new Forum(Options());
        var (member, post) = ((Member)null!, new Post { Id = 1 });
        await Assert.ThrowsAsync<OverflowException>(() => RunAsync(way, forum, async () =>
        {
            (member = await forum.Set<Member>().SingleAsync()).Posts.Add(post);
            throw new OverflowException();
        }));

        member.Visits++;
        await RunAsync(way, forum, () => Task.FromResult(forum.Add(new Post { Id = 2 }).Context.SaveChanges()));

        Assert.Equal((null, "0 visits, 1 posts"), (post.Author, await ReadAsync()));
    }

    [Fact]
    public async Task Change_of_an_older_entity_fails_although_the_context_skips_its_save()
    {
        await using var forum = new Forum(Options()) { SkipsSaves = true };
        var older = await forum.Set<Member>().SingleAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => RunAsync(Way.Open, forum, () => Task.FromResult(older.Visits++)));

        Assert.StartsWith("a Member from before a work has changed", error.Message);
    }

    [Fact]
    public async Task Work_that_writes_a_shadow_property_of_an_older_entity_fails()
    {
        await using var forum = new Forum(Options());
        var older = forum.Attach(new Post { Id = 1, Author = await forum.Set<Member>().SingleAsync() }).Entity;
        await RunAsync(Way.Named, forum, () => Task.CompletedTask);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => RunAsync(
            Way.Named, forum, () => Task.FromResult(forum.Entry(older).Property("AuthorId").CurrentValue = 2)));

        Assert.StartsWith("a Post from before a work has changed", error.Message);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Context_keeps_an_entity_of_an_earlier_work_only_if_that_has_changed(bool changes)
    {
        await using var forum = new Forum(Options());
        var older = DetachTwice();

        GC.Collect();

        Assert.Equal(changes, older.IsAlive);
        Assert.Equal(changes, Record.Exception(() => forum.SaveChanges()) is InvalidOperationException);

        [MethodImpl(MethodImplOptions.NoInlining)]
        WeakReference DetachTwice()
        {
            var first = forum.Attach(new Member { Id = 1 }).Entity;
            OlderEntities.Detach(forum);
            first.Visits += changes ? 1 : 0;
            forum.Attach(new Member { Id = 2 });
            OlderEntities.Detach(forum);
            return new(first);
        }
    }

    [Fact]
    public async Task Each_user_of_a_pooled_context_has_only_its_own_older_entities()
    {
        var pool = new PooledDbContextFactory<Forum>(Options(), poolSize: 1);
        for (var i = 0; i < 2; i++)
        {
            await using var forum = await pool.CreateDbContextAsync();
            var older = await forum.Set<Member>().SingleAsync();

            await RunAsync(Way.Enlisted, forum, () => Task.CompletedTask);

            older.Visits++;
            await Assert.ThrowsAsync<InvalidOperationException>(() => forum.SaveChangesAsync());
        }
    }

    [Theory]
    [InlineData(Way.Named, "change", "an unsaved change of a Member")]
    [InlineData(Way.Enlisted, "change", "an unsaved change of a Member")]
    [InlineData(Way.Named, "lazy", "a LazyMember from before the work, which cannot be detached")]
    [InlineData(Way.Named, "complex", "a Poll from before the work, which cannot be detached")]
    public async Task Context_that_would_lose_something_is_refused_and_keeps_its_entities(
        Way way, string kind, string words)
    {
        await using var forum = new Forum(Options());
        forum.ChangeTracker.AutoDetectChangesEnabled = false;
        (await forum.Set<Member>().SingleAsync()).Visits += kind == "change" ? 1 : 0;
        forum.Attach<object>(kind switch
        {
            "lazy" => new LazyMember { Id = 1 },
            "complex" => new Poll { Id = 1 },
            _ => new Post { Id = 1 },
        });

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => RunAsync(way, forum, () =>
        {
            Assert.Equal(Way.Enlisted, way);
            return Task.CompletedTask;
        }));

        Assert.Contains($"tracks {words}", error.Message);
        Assert.Equal((2, Unchanged), (forum.ChangeTracker.Entries().Count(), await ReadAsync()));
    }

    private DbContextOptions<Forum> Options() => new DbContextOptionsBuilder<Forum>()
        .UseNpgsql(shop.Stock).UseGrainKeeperTransactions().EnableServiceProviderCaching(false).Options;

    private async Task RunAsync(Way way, Forum forum, Func<Task> work)
    {
        await using var orders = shop.Orders.CreateConnection();
        await (way == Way.Open ? forum.Database.OpenConnectionAsync() : Task.CompletedTask);
        await (way != Way.Enlisted
            ? _client.Transactions.RunAsync(forum, (_, _) => work())
            : _client.Transactions.RunAsync(orders, async (transaction, token) =>
            {
                await transaction.EnlistAsync(forum, token);
                await work();
            }));
    }

    private async Task<string> ReadAsync()
    {
        await using var connection = shop.Stock.CreateConnection();
        return await connection.QuerySingleAsync<string>(
            """SELECT "Visits" || ' visits, ' || (SELECT count(*) FROM post) || ' posts' FROM member""");
    }

    [Table("member")]
    private sealed class Member
    {
        public int Id { get; set; }

        public int Visits { get; set; }

        public List<Post> Posts { get; } = [];
    }

    [Table("post")]
    private sealed class Post
    {
        public int Id { get; set; }

        public Member? Author { get; set; }
    }

    private sealed class LazyMember
    {
        public int Id { get; set; }

        public ILazyLoader? LazyLoader { get; set; }
    }

    private sealed class Poll
    {
        public int Id { get; set; }

        public List<Choice> Choices { get; set; } = [];
    }

    private sealed record Choice(string Text);

    private sealed class Forum(DbContextOptions<Forum> options) : DbContext(options)
    {
        public bool SkipsSaves { get; init; }

        public override Task<int> SaveChangesAsync(CancellationToken cancellationToken = default) =>
            SkipsSaves ? Task.FromResult(0) : base.SaveChangesAsync(cancellationToken);

        protected override void OnModelCreating(ModelBuilder modelBuilder)
        {
            modelBuilder.Entity<Member>();
            modelBuilder.Entity<LazyMember>();
            modelBuilder.Entity<Poll>().ComplexCollection(poll => poll.Choices, choices => choices.ToJson());
        }
    }
}
