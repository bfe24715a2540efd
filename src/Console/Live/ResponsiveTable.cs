using Spectre.Console;

namespace GrainKeeper.Console.Live;

/// <summary>A table that omits whole columns on a narrow screen instead of wrapping their cells.</summary>
/// <typeparam name="T">The type of a row.</typeparam>
internal sealed class ResponsiveTable<T>
{
    private readonly List<(string Name, int Rank, bool IsNumber, Func<T, string> Cell)> _columns = [];

    /// <summary>Appends a column.</summary>
    /// <param name="name">Its heading.</param>
    /// <param name="rank">The column with the highest rank is omitted first; 0 is never omitted.</param>
    /// <param name="isNumber">Whether the cells are aligned right.</param>
    /// <param name="cell">Returns a cell as markup.</param>
    internal ResponsiveTable<T> Add(string name, int rank, bool isNumber, Func<T, string> cell)
    {
        _columns.Add((name, rank, isNumber, cell));
        return this;
    }

    /// <summary>Creates the table.</summary>
    /// <param name="rows">The rows.</param>
    /// <param name="width">Characters per line.</param>
    internal Table Make(IReadOnlyList<T> rows, int width)
    {
        var columns = _columns.Select(c => (c.Name, c.Rank, c.IsNumber, Cells: rows.Select(c.Cell).ToList())).ToList();
        while (columns.Sum(c => Width(c.Name, c.Cells)) + 1 > width && columns.MaxBy(c => c.Rank) is { Rank: > 0 } leastImportant)
        {
            columns.Remove(leastImportant);
        }

        var table = new Table().Border(TableBorder.Simple);
        foreach (var column in columns)
        {
            table.AddColumn(column.Name, c => c.Padding(0, 1).NoWrap().Alignment(column.IsNumber ? Justify.Right : Justify.Left));
        }

        for (var i = 0; i < rows.Count; i++)
        {
            table.AddRow([.. columns.Select(c => c.Cells[i])]);
        }

        return table;
    }

    private static int Width(string name, List<string> cells) => cells.Select(c => Markup.Remove(c).Length).Append(name.Length).Max() + 1;
}
