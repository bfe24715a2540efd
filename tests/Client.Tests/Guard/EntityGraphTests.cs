using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.EntityFrameworkCore;
using static GrainKeeper.Client.Tests.Guard.DatabaseGuardTests;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests <c>RunAsync</c> with relationships, owned types and complex types.</summary>
[Trait("Tier", "Full")]
public sealed class EntityGraphTests : RecipeTest
{
    [Fact]
    public async Task Each_kind_of_change_is_saved_under_the_lock_and_refused_for_an_earlier_entity()
    {
        using var directory = new TemporaryDirectory();
        var client = await ConnectAsync();
        await using var db = new Blog(
            new DbContextOptionsBuilder().UseSqlite($"Data Source={directory.Below("db")}").UseLockGuard().Options);
        await db.Database.EnsureCreatedAsync();
        await db.CreateLockTableAsync();
        await client.RunAsync(["/l"], db, _ => Task.FromResult(db.Add(new Post { Tags = { new() } })));
        Action<Post>[] changes =
        [
            post => post.Tags.Add(new()), post => post.Tags.RemoveAt(0), post => post.Votes.Add(1),
            post => post.Note.Text += "a", post => post.Note = new() { Text = post.Note.Text + "b" },
            post => post.Size = new() { Words = 1 }, post => post.Size!.Words++,
            post => post.Parts.Add(new()), post => post.Parts[0].Words++,
        ];

        foreach (var change in changes)
        {
            var old = await ReadAsync();
            await RefusedAsync("read it again", () => ChangeAsync(() => Task.FromResult(old)));
            await ChangeAsync(ReadAsync);

            Task ChangeAsync(Func<Task<Post>> read) => client.RunAsync(["/l"], db, async _ => change(await read()));
        }

        db.ChangeTracker.Clear();
        var saved = await ReadAsync();
        Assert.Equal(
            (2, 1, "ab", 2, 1),
            (saved.Tags.Single().Id, saved.Votes.Count, saved.Note.Text, saved.Size!.Words, saved.Parts[0].Words));

        Task<Post> ReadAsync() => db.Set<Post>().Include(post => post.Tags).SingleAsync();
    }

    private sealed class Blog(DbContextOptions options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder)
        {
            var post = modelBuilder.Entity<Post>();
            post.HasMany(p => p.Tags).WithMany();
            post.OwnsOne(p => p.Note);
            post.ComplexProperty(p => p.Size);
            post.ComplexCollection(p => p.Parts, parts => parts.ToJson());
        }
    }

    private sealed class Post
    {
        public int Id { get; set; }

        public List<Tag> Tags { get; } = [];

        public List<int> Votes { get; set; } = [];

        public Note Note { get; set; } = new();

        public Size? Size { get; set; }

        public List<Size> Parts { get; set; } = [];
    }

    private sealed class Tag
    {
        public int Id { get; set; }
    }

    private sealed class Note
    {
        public string Text { get; set; } = string.Empty;
    }

    private sealed class Size
    {
        public int Words { get; set; }
    }
}
