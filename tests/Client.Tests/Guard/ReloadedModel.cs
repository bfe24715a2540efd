using System.Collections;
using System.ComponentModel.DataAnnotations;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>A model with each kind of member that a reload must handle.</summary>
internal sealed class ReloadedModel(DbContextOptions options) : DbContext(options)
{
    public IQueryable<Hotel> Hotels => Set<Hotel>().Include(h => h.Rooms).ThenInclude(r => r.Kind)
        .Include(h => h.Manager).Include(h => h.Sign).Include(h => h.Labels).Include(h => h.Guests);

    public static Hotel NewHotel(int id) => new()
    {
        Id = id,
        Address = new() { City = "a", Spot = new() { X = 1 } },
        Terms = new() { Days = 1 },
        Discount = new(1),
        Rates = [new(1), new(2)],
        Floors = [1],
        Manager = new() { Id = new(id) },
        Sign = new() { Id = id },
        Labels = { new() { Id = id } },
        Guests = { new() { Id = id } },
        Rooms =
        {
            new() { Number = id, Kind = new() { Id = id } },
            new Suite { Number = id + 10, Kind = new() { Id = id + 10 } },
        },
    };

    /// <summary>Describes all that can be reached from an entity. It does not load anything.</summary>
    public string Describe(object root)
    {
        ChangeTracker.DetectChanges();
        ChangeTracker.LazyLoadingEnabled = ChangeTracker.AutoDetectChangesEnabled = false;
        var (lines, seen) = (new SortedSet<string>(StringComparer.Ordinal), new HashSet<object>());
        var entries = ChangeTracker.Entries().ToDictionary(entry => entry.Entity);
        Visit(entries[root]);
        ChangeTracker.LazyLoadingEnabled = ChangeTracker.AutoDetectChangesEnabled = true;
        return string.Join('\n', lines);

        string Visit(EntityEntry entry)
        {
            var key = entry.Metadata.FindPrimaryKey()!.Properties.Select(p => entry.Property(p).CurrentValue);
            var name = $"{entry.Metadata.ShortName()} {Show(key)}";
            foreach (var member in seen.Add(entry.Entity) ? entry.Members : [])
            {
                var value = member switch
                {
                    PropertyEntry property => Show(new[] { property.CurrentValue, property.OriginalValue }),
                    NavigationEntry { Metadata: INavigationBase navigation } when navigation.IsShadowProperty() => "",
                    CollectionEntry { IsLoaded: false } => "not loaded",
                    CollectionEntry c => Show(c.CurrentValue!.Cast<object>().Select(e => Visit(entries[e])).Order()),
                    ReferenceEntry { TargetEntry: { } target } => Visit(target),
                    _ => Show(member.CurrentValue),
                };
                lines.Add($"{name} {entry.State}: {member.Metadata.Name} = {value}");
            }

            return name;
        }

        static string Show(object? value) => value is IEnumerable items and not string
            ? $"[{string.Join(", ", items.Cast<object>().Select(Show))}]"
            : $"{value}";
    }

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        var hotel = modelBuilder.Entity<Hotel>().HasQueryFilter(h => !h.IsClosed);
        hotel.Property<int>("Shadow");
        hotel.Property(h => h.Motto).HasConversion(motto => motto.Text, text => new Motto { Text = text });
        hotel.OwnsOne(h => h.Address, address =>
        {
            address.WithOwner(a => a.Hotel);
            address.Property<int>("Shadow");
            address.OwnsOne(a => a.Spot).ToTable("Spot");
        });
        hotel.OwnsOne(h => h.Terms).ToJson();
        hotel.ComplexProperty(h => h.Price);
        hotel.ComplexProperty(h => h.Discount);
        hotel.ComplexCollection(h => h.Rates).ToJson();
        hotel.HasOne(h => h.Sign).WithOne(s => s.Hotel).HasForeignKey<Sign>(s => s.HotelId);
        hotel.HasMany(h => h.Labels).WithMany();
        hotel.HasMany(h => h.Guests).WithMany(g => g.Hotels).UsingEntity<Stay>();
        modelBuilder.Entity<Room>().HasQueryFilter(r => !r.IsClosed).HasKey(r => new { r.Wing, r.Number });
        modelBuilder.Entity<Suite>();
        modelBuilder.Entity<RoomKind>().HasAlternateKey(k => k.Code);
        modelBuilder.Entity<Person>().Property(p => p.Id).HasConversion(id => id.Value, value => new(value));
        modelBuilder.Entity<Invoice>().OwnsOne(i => i.Route, route => route.ToJson().OwnsMany(r => r.Spots));
        modelBuilder.Entity<Coupon>().Property(c => c.Id).UseCollation("NOCASE");
    }

    internal readonly record struct PersonId(int Value);

    internal sealed record Money(int Cents);

    internal sealed class Hotel
    {
        public static readonly Money Free = new(0);

        public int Id { get; set; }

        public int Cash { get; set; }

        public bool IsClosed { get; set; }

        [ConcurrencyCheck]
        public int Version { get; set; }

        public Motto Motto { get; set; } = new();

        public List<int> Floors { get; set; } = [];

        public Address? Address { get; set; }

        public Terms? Terms { get; set; }

        public Money Price { get; set; } = Free;

        public Money? Discount { get; set; }

        public List<Money> Rates { get; set; } = [];

        public Person? Manager { get; set; }

        public Sign? Sign { get; set; }

        public List<Room> Rooms { get; set; } = [];

        public HashSet<Label> Labels { get; } = [];

        public List<Guest> Guests { get; } = [];
    }

    // It has no value comparer.
    internal sealed class Motto
    {
        public string Text { get; set; } = "";

        public override string ToString() => Text;
    }

    internal sealed class Address
    {
        public Hotel? Hotel { get; set; }

        public string City { get; set; } = "";

        public Spot? Spot { get; set; }
    }

    internal sealed class Spot
    {
        public int X { get; set; }
    }

    internal sealed class Terms
    {
        public int Days { get; set; }
    }

    internal class Room
    {
        public string Wing { get; set; } = "east";

        public int Number { get; set; }

        public int HotelId { get; set; }

        public bool IsClosed { get; set; }

        public RoomKind? Kind { get; set; }
    }

    internal sealed class Suite : Room
    {
        public int Beds { get; set; }
    }

    internal sealed class RoomKind
    {
        public int Id { get; init; }

        public Guid Code { get; init; } = Guid.NewGuid();
    }

    internal sealed class Person
    {
        public PersonId Id { get; set; }

        public List<Guest> Friends
        {
            get
            {
                Loader?.Load(this);
                return field;
            }
        } = [];

        private ILazyLoader? Loader { get; set; }
    }

    internal sealed class Sign
    {
        public int Id { get; set; }

        public int HotelId { get; set; }

        public Hotel? Hotel { get; set; }
    }

    internal sealed class Label
    {
        public int Id { get; set; }
    }

    internal sealed class Guest
    {
        public int Id { get; set; }

        public List<Hotel> Hotels { get; } = [];
    }

    internal sealed class Stay
    {
        public int Id { get; set; }

        public int Nights { get; set; }
    }

    internal sealed class Invoice
    {
        public int Id { get; set; }

        public Route? Route { get; set; }
    }

    internal sealed class Route
    {
        public List<Spot> Spots { get; } = [];
    }

    internal sealed class Coupon
    {
        public required string Id { get; init; }

        public int Uses { get; set; }
    }
}
