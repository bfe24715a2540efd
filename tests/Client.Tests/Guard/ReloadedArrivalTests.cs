using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>A reload adds an entity to a navigation. The context may have tracked that entity before.</summary>
[Trait("Tier", "Full")]
public sealed class ReloadedArrivalTests : RecipeTest
{
    [Theory]
    [InlineData("nothing")]
    [InlineData("the team")]
    [InlineData("the team and a player")]
    [InlineData("the team and its players")]
    public async Task New_principal_has_the_navigations_of_ThenInclude(string tracked)
    {
        await using var connection = await CreateAsync();
        await using var db = new League(connection);
        _ = tracked == "nothing" ? null : db.Find<Team>(2);
        _ = tracked == "the team and a player" ? db.Find<Player>(2) : null;
        db.Set<Team>().Where(t => t.Id == 2 && tracked == "the team and its players").Include(t => t.Players).Load();
        var player = db.Set<Player>().Include(p => p.Team.Players).ThenInclude(p => p.Goals).Single(p => p.Id == 1);
        db.Set<Player>().Where(p => p.Id == 1).ExecuteUpdate(set => set.SetProperty(p => p.TeamId, 2));

        Assert.Equal([1, 2, 3], await GoalsAsync(db, () => player.Team));
    }

    [Fact]
    public async Task Tracked_item_that_joins_a_collection_has_the_navigations_of_ThenInclude()
    {
        await using var connection = await CreateAsync();
        await using var db = new League(connection);
        db.Set<Team>().Where(t => t.Id == 2).Include(t => t.Players).Load();
        var team = db.Set<Team>().Include(t => t.Players).ThenInclude(p => p.Goals).Single(t => t.Id == 1);
        db.Set<Player>().Where(p => p.Id == 3).ExecuteUpdate(set => set.SetProperty(p => p.TeamId, 1));

        Assert.Equal([1, 3], await GoalsAsync(db, () => team));
        Assert.Empty(db.Find<Player>(2)!.Goals);
    }

    private static async Task<SqliteConnection> CreateAsync()
    {
        var connection = new SqliteConnection("Data Source=:memory:");
        await connection.OpenAsync();
        await using var db = new League(connection);
        await db.Database.EnsureCreatedAsync();
        await db.CreateLockTableAsync();
        db.AddRange(new Team { Id = 1, Players = { New(1) } }, new Team { Id = 2, Players = { New(2), New(3) } });
        await db.SaveChangesAsync();
        return connection;

        static Player New(int id) => new() { Id = id, Goals = { new() { Id = id } } };
    }

    private async Task<List<int>> GoalsAsync(League db, Func<Team> team)
    {
        List<int> goals = [];
        await (await ConnectAsync()).RunAsync(
            ["/l"],
            db,
            _ =>
            {
                goals = [.. team().Players.SelectMany(p => p.Goals).Select(g => g.Id).Order()];
                return Task.CompletedTask;
            },
            new GuardOptions { ReloadEntities = true });
        return goals;
    }

    private sealed class League(SqliteConnection connection)
        : DbContext(new DbContextOptionsBuilder().UseSqlite(connection).UseLockGuard().Options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) => modelBuilder.Entity<Team>();
    }

    private sealed class Team
    {
        public int Id { get; set; }

        public List<Player> Players { get; } = [];
    }

    private sealed class Player
    {
        public int Id { get; set; }

        public int TeamId { get; set; }

        public Team Team { get; set; } = null!;

        public List<Goal> Goals { get; } = [];
    }

    private sealed class Goal
    {
        public int Id { get; set; }
    }
}
