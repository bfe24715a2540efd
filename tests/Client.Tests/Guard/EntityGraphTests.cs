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
        var options = new DbContextOptionsBuilder().UseSqlite($"Data Source={directory.Below("db")}").UseLockGuard();
        await using var db = new Blog(options.Options);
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
            await using var other = new Blog(options.Options);
            var old = await ReadAsync(other);
            await RefusedAsync("read it again", () => client.RunAsync(["/l"], other, async _ =>
            {
                await ReadAsync(other);
                change(old);
            }));
            await client.RunAsync(["/l"], db, async _ => change(await ReadAsync(db)));
        }

        // The same change of an entity that the program has kept from a failed call is noticed too.
        var (note, own) = (new Note(), new List<Tag> { new() { Id = 9 } });
        changes =
        [
            post => post.Size!.Words = 7, post => post.PinnedId = 1, post => post.Tags.Clear(),
            post => post.Votes.Clear(), post => post.Note = note, post => post.Parts.Clear(),
            post => post.Parts[0].Words = 7, post => post.Tags = own,
        ];
        foreach (var change in changes)
        {
            await using var other = new Blog(options.Options);
            Post? kept = null;
            await Assert.ThrowsAsync<FormatException>(() => client.RunAsync(["/l"], other, async _ =>
            {
                change(kept = await ReadAsync(other));
                throw new FormatException();
            }));
            await RefusedAsync(
                "read it again", () => client.RunAsync(["/l"], other, end => Task.Run(() => change(kept!), end)));
        }

        Assert.Equal(9, Assert.Single(own).Id);

        // A new entity can refer to one that a call has detached.
        var earlier = await db.Set<Tag>().SingleAsync(tag => tag.Id == 1);
        await client.RunAsync(["/l"], db, _ => Task.CompletedTask);
        db.Add(new Post { Tags = { earlier } });
        Assert.Equal((true, 2), (await db.SaveChangesAsync() > 0, await db.Set<Tag>().CountAsync()));
        db.ChangeTracker.Clear();
        var saved = await ReadAsync(db);
        Assert.Equal(
            (2, 1, "ab", 2, 1),
            (saved.Tags.Single().Id, saved.Votes.Count, saved.Note.Text, saved.Size!.Words, saved.Parts[0].Words));

        static Task<Post> ReadAsync(Blog blog) => blog.Set<Post>().Include(p => p.Tags).SingleAsync(p => p.Id == 1);
    }

    [Fact]
    public async Task New_entity_can_refer_to_a_detached_one_with_further_relations_unless_they_have_changed()
    {
        using var directory = new TemporaryDirectory();
        var client = await ConnectAsync();
        var options = new DbContextOptionsBuilder().UseSqlite($"Data Source={directory.Below("db")}").UseLockGuard();
        await using var setup = new Blog(options.Options);
        await setup.Database.EnsureCreatedAsync();
        await setup.CreateLockTableAsync();
        setup.Add(new Comment { Post = new() { Tags = { new(), new() } }, Drafts = { new() }, Replies = { new() } });
        await setup.SaveChangesAsync();

        await RefusedAsync("read it again", () => ReplyAsync(old => old.Post!.Note.Text = "changed"));
        await RefusedAsync("read it again", () => ReplyAsync(old => old.Post!.Tags.Clear()));
        await RefusedAsync("read it again", () => ReplyAsync(old => old.Replies[0].Post = old.Post));
        Assert.Equal(1, await ReplyAsync(_ => { }));
        Assert.Equal(2, await setup.Set<Comment>().CountAsync(c => c.Parent!.Post!.Tags.Count == 2));

        async Task<int> ReplyAsync(Action<Comment> change)
        {
            await using var db = new Blog(options.Options);
            var old = await db.Set<Comment>().Include(c => c.Post!.Tags).Include(c => c.Replies)
                .SingleAsync(c => c.Parent == null);
            await client.RunAsync(["/l"], db, _ => Task.CompletedTask);
            change(old);
            db.Add(new Comment { Parent = old });
            return await db.SaveChangesAsync() + await db.SaveChangesAsync();
        }
    }

    [Fact]
    public async Task New_entity_can_refer_to_an_earlier_one_whose_row_the_work_has_read()
    {
        using var directory = new TemporaryDirectory();
        var client = await ConnectAsync();
        var options = new DbContextOptionsBuilder().UseSqlite($"Data Source={directory.Below("db")}").UseLockGuard();
        await using var db = new Blog(options.Options);
        await db.Database.EnsureCreatedAsync();
        await db.CreateLockTableAsync();
        var post = db.Add(new Post()).Entity;
        await db.SaveChangesAsync();
        await client.RunAsync(["/l"], db, async end => (await db.Set<Post>().SingleAsync(end)).Votes.Add(1));

        // The first one depends on the work's entity, and must stay when that is detached.
        db.Add(new Visit { PostId = post.Id });
        db.Add(new Comment { Post = post });
        await db.SaveChangesAsync();

        db.ChangeTracker.Clear();
        var saved = await db.Set<Comment>().Include(c => c.Post).SingleAsync();
        Assert.Equal(
            (post.Id, 1, 1, 1),
            (saved.Post!.Id, saved.Post.Votes.Count, db.Set<Post>().Count(), db.Set<Visit>().Count()));
    }

    private sealed class Blog(DbContextOptions options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder)
        {
            var post = modelBuilder.Entity<Post>();
            post.HasMany(p => p.Tags).WithMany();
            post.HasOne<Tag>().WithMany().HasForeignKey(p => p.PinnedId);
            post.HasMany<Visit>().WithOne().HasForeignKey(v => v.PostId);
            post.OwnsOne(p => p.Note);
            post.ComplexProperty(p => p.Size);
            post.ComplexCollection(p => p.Parts, parts => parts.ToJson());
            modelBuilder.Entity<Comment>().OwnsMany(c => c.Drafts, drafts => drafts.HasKey("Id"));
        }
    }

    private sealed class Post
    {
        public int Id { get; set; }

        public int? PinnedId { get; set; }

        public List<Tag> Tags { get; set; } = [];

        public List<int> Votes { get; set; } = [];

        public Note Note { get; set; } = new();

        public Size? Size { get; set; }

        public List<Size> Parts { get; set; } = [];
    }

    private sealed class Comment
    {
        public int Id { get; set; }

        public Post? Post { get; set; }

        public Comment? Parent { get; set; }

        public List<Comment> Replies { get; } = [];

        public List<Note> Drafts { get; } = [];
    }

    private sealed class Visit
    {
        public int Id { get; set; }

        public int PostId { get; set; }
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
