using GrainKeeper.Console.Commands;
using Spectre.Console;

namespace GrainKeeper.Console.Live;

/// <summary>A table that omits whole columns on a narrow screen instead of wrapping their cells.</summary>
/// <typeparam name="T">The type of a row.</typeparam>
internal sealed class ResponsiveTable<T>
{
    private readonly List<(string Name, int Rank, bool IsNumber, Func<T, string> Cell)> _columns = [];
    private readonly Dictionary<string, Func<T, bool>> _needed = [];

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

    /// <summary>Makes <see cref="Lines"/> keep the last column if any row needs it.</summary>
    internal ResponsiveTable<T> KeepIf(Func<T, bool> isNeeded)
    {
        _needed.Add(_columns[^1].Name, isNeeded);
        return this;
    }

    /// <summary>Aligns cells of plain text, and never cuts one. Omits empty columns.</summary>
    /// <returns>The headings, and then a line for each row.</returns>
    internal IEnumerable<string> Lines(IReadOnlyList<T> rows, int width)
    {
        var columns = (
            from column in _columns
            let cells = rows.Select(row => TerminalText.Escape(column.Cell(row))).Prepend(column.Name).ToList()
            where cells.Skip(1).Any(cell => cell.Length > 0)
            let isNeeded = _needed.TryGetValue(column.Name, out var needs) && rows.Any(needs)
            select (Rank: isNeeded ? 0 : column.Rank, column.IsNumber, cells, Width: cells.Max(c => c.Length)))
                .ToList();
        while (columns.Sum(c => c.Width + 2) - 2 > width && columns.MaxBy(c => c.Rank) is { Rank: > 0 } leastImportant)
        {
            columns.Remove(leastImportant);
        }

        return Enumerable.Range(0, rows.Count + 1).Select(i => string.Join(
            "  ", columns.Select(c => c.IsNumber ? c.cells[i].PadLeft(c.Width) : c.cells[i].PadRight(c.Width)))
                .TrimEnd());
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

    private static int Width(string name, List<string> cells) =>
        cells.SelectMany(c => Markup.Remove(c).Split('\n')).Select(line => line.Length).Append(name.Length).Max() + 1;
}
